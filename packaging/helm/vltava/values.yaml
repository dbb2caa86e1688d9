image:
  repository: vltava
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

replicas: 3
# The first pods are also controllers. Do not change this after the installation.
controllers: 3
clusterDomain: cluster.local

# Broker settings with Kafka's names. They go into a ConfigMap: for a secret, use ${env:NAME} with extraEnv.
config: {}
extraEnv: []

tls:
  # A Secret with tls.crt, tls.key and ca.crt. Enables TLS on all Kafka listeners.
  existingSecret: ""
  # Client certificates on the client listener: none, requested or required.
  clientAuth: none

auth:
  # A Secret with admin-password and node-password. Enables SCRAM-SHA-512 and ACLs.
  existingSecret: ""

rack:
  # Spreads the pods over zones and uses each pod's zone as its broker.rack. Needs Kubernetes 1.35.
  fromZone: false
  # Alternatively the rack of each pod, by index, where volumes already tie the pods to racks.
  names: []

storage:
  size: 20Gi
  className: ""

# A memory limit becomes the memory budget (docs/memory.md). Without one, the budget is half of the Kubernetes node.
resources:
  requests: {cpu: 250m, memory: 512Mi}

# Admits only the cluster's own pods to the controller and inter-broker ports.
networkPolicy: true
updateStrategy: RollingUpdate
# A pod that starts becomes ready only once /health/can-stop passes. Turn this off for an image that lacks that route.
waitUntilSafe: true
# How long a stopping pod waits to reserve its stop (vltava.maintenance.wait.ms). Use 0 for an image that lacks that setting.
maintenanceWaitSeconds: 60
# The time that an update waits after a pod has become ready.
minReadySeconds: 30
podAnnotations: {}
nodeSelector: {}
tolerations: []
# Replaces the default, which prefers a different machine for each pod.
affinity: {}
