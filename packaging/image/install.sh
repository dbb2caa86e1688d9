#!/bin/sh
# Creates the directories, tool links and start scripts of Kafka's images below the root directory $1.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
cd "$1"

install -d -m 775 etc/kafka etc/kafka/secrets mnt/shared/config opt/kafka/config var/lib/kafka/data \
    bitnami/kafka bitnami/kafka/config bitnami/kafka/data opt/bitnami/kafka/config
for script in etc/kafka/docker/run opt/bitnami/scripts/kafka/run.sh; do
    install -D "$here/run" "$script"
done
for pair in launch:run launch:launch configure:configure configure:ensure; do
    install -D "$here/${pair%:*}" "etc/confluent/docker/${pair#*:}"
done
echo 'set -e' >etc/confluent/docker/bash-config
install -D "$here/zookeeper-server-start" usr/bin/zookeeper-server-start
install -D "$here/cub" usr/bin/cub
ln -s /opt/bitnami/scripts/kafka/run.sh run.sh
# These entry points only run their arguments.
for script in __cacert_entrypoint.sh entrypoint.sh opt/bitnami/scripts/kafka/entrypoint.sh; do
    ln -s /usr/bin/env "$script"
done

for pattern in usr/bin/% usr/bin/%.sh opt/kafka/bin/%.sh opt/bitnami/kafka/bin/%.sh; do
    directory=${pattern%/*} suffix=${pattern#*%}
    install -D "$here/kafka-server-start" "$directory/kafka-server-start$suffix"
    # A tool that Vltava does not have says what to use instead.
    for tool in acls broker-api-versions client-metrics cluster configs console-consumer console-producer \
        console-share-consumer consumer-groups consumer-perf-test delegation-tokens delete-records dump-log features \
        get-offsets groups leader-election log-dirs metadata-quorum producer-perf-test reassign-partitions run-class \
        server-stop share-groups storage streams-groups topics transactions; do
        ln -s /usr/local/bin/vltava "$directory/kafka-$tool$suffix"
    done
done
