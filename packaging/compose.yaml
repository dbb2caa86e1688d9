# Three nodes, each a broker and a controller, without authentication. Clients on the host connect to localhost:9092,
# and other services of this file to vltava-1:9092.
name: vltava

x-node: &node
  image: ${VLTAVA_IMAGE:-vltava:0.5.0}
  command: [serve]
  restart: unless-stopped
  stop_grace_period: 30s
  configs: [{source: manifest, target: /manifest.yaml}]

x-settings: &settings
  VLTAVA_CONTROLLER_QUORUM_VOTERS: 1@vltava-1:9093,2@vltava-2:9093,3@vltava-3:9093
  VLTAVA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  VLTAVA_INTER_BROKER_LISTENER_NAME: INTERNAL
  VLTAVA_LISTENERS: INTERNAL://:9092,CONTROLLER://:9093,HOST://:9094
  VLTAVA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
  VLTAVA_DEFAULT_REPLICATION_FACTOR: 3
  VLTAVA_MIN_INSYNC_REPLICAS: 2
  VLTAVA_APPLY: /manifest.yaml

services:
  vltava-1:
    <<: *node
    ports: ["127.0.0.1:9092:9094"]
    volumes: ["data-1:/var/lib/vltava"]
    environment:
      <<: *settings
      VLTAVA_NODE_ID: 1
      VLTAVA_ADVERTISED_LISTENERS: INTERNAL://vltava-1:9092,HOST://localhost:9092
  vltava-2:
    <<: *node
    ports: ["127.0.0.1:9192:9094"]
    volumes: ["data-2:/var/lib/vltava"]
    environment:
      <<: *settings
      VLTAVA_NODE_ID: 2
      VLTAVA_ADVERTISED_LISTENERS: INTERNAL://vltava-2:9092,HOST://localhost:9192
  vltava-3:
    <<: *node
    ports: ["127.0.0.1:9292:9094"]
    volumes: ["data-3:/var/lib/vltava"]
    environment:
      <<: *settings
      VLTAVA_NODE_ID: 3
      VLTAVA_ADVERTISED_LISTENERS: INTERNAL://vltava-3:9092,HOST://localhost:9292

volumes:
  data-1:
  data-2:
  data-3:

# The nodes create these resources before they become healthy, for example `topics: {orders: {partitions: 6}}`.
configs:
  manifest:
    content: |
      topics: {}
