# Objects are named RELEASE. nameOverride makes that RELEASE-NAME, and fullnameOverride replaces it. Neither can change
# after the installation.
nameOverride: ""
fullnameOverride: ""
# For all objects and pods, except the volume claims.
commonLabels: {}

image:
  repository: vltava
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
  # Whether the image has a shell, which tls.reload and scaleDown.decommission need. Those up to 0.4 have none; auto
  # recognizes them by their tag, or because chart 0.1.0 installed them.
  shell: auto

# With `kubectl apply`, which ignores hooks, run the decommission Job before you apply a lower number (docs/kubernetes.md).
replicas: 3
# The first pods are also controllers. This cannot change after the installation.
controllers: 3
clusterDomain: cluster.local

scaleDown:
  # A hook decommissions brokers before their pods are removed.
  decommission: true
  # Makes the API server refuse a scale-down until it is confirmed. Needs Kubernetes 1.30 and cluster-wide permissions.
  admissionPolicy: false

# Broker settings with Kafka's names. They go into a ConfigMap: for a secret, use ${env:NAME} with extraEnv.
config: {}
extraEnv: []

tls:
  # A Secret with tls.crt, tls.key and ca.crt. Enables TLS on all Kafka listeners.
  existingSecret: ""
  certManager:
    # Alternatively, the issuer of a cert-manager Certificate: {name: my-ca, kind: ClusterIssuer}. It must provide ca.crt.
    issuerRef: {}
    # Names besides those of the Services, the pods and the external listener.
    dnsNames: []
    duration: ""
    renewBefore: ""
  # A sidecar passes renewed certificates to the broker. Without it, restart the pods after each renewal.
  reload: true
  # Client certificates on the client and external listeners: none, requested or required.
  clientAuth: none

auth:
  # A Secret with admin-password and node-password. Enables SCRAM-SHA-512 and ACLs.
  existingSecret: ""

# A listener for clients outside Kubernetes, with a bootstrap Service and a Service for each pod.
external:
  enabled: false
  # LoadBalancer, NodePort, or ClusterIP behind your own TCP proxy.
  type: LoadBalancer
  # Each pod advertises POD.DOMAIN.
  domain: ""
  # Alternatively the host name or IPv4 address of each pod, by index.
  hosts: []
  # The port of all Services. With NodePort, the node port of the bootstrap Service, which those of the pods follow.
  port: 9095
  annotations: {}
  loadBalancerSourceRanges: []
  # Allows the listener without TLS or without authentication.
  allowInsecure: false

# Serves the schema registry on port 8081 of the client Service, with the TLS and the users of the client listener.
schemaRegistry:
  enabled: false
  # Allows the registry without TLS or without authentication.
  allowInsecure: false

# Tiered storage and backups (docs/tiered-storage.md).
bucket:
  url: ""
  endpoint: ""
  region: ""
  # A Secret with access-key-id and secret-access-key. Not needed if the service account has a role.
  existingSecret: ""

serviceAccount:
  create: false
  # Defaults to the name of the other objects with create, and otherwise to the namespace's default account.
  name: ""
  annotations: {}

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  labels: {}
  interval: ""
  relabelings: []
  metricRelabelings: []
  # Where Prometheus finds vltava.http.password, if that is set: {name: my-secret, key: http-password}.
  passwordSecret: {}

rack:
  # Spreads the pods over zones and uses each pod's zone as its broker.rack. Needs Kubernetes 1.35.
  fromZone: false
  # Alternatively the rack of each pod, by index, where volumes already tie the pods to racks.
  names: []

storage:
  # Raising it expands the volume claims.
  size: 20Gi
  # The size at installation. Needed to raise size with Argo CD or `helm template`, which cannot look it up.
  initialSize: ""
  className: ""
  # The image that expands the claims. Defaults to registry.k8s.io/kubectl in the cluster's minor version.
  kubectlImage: ""

# A memory limit becomes the memory budget (docs/memory.md). Without one, the budget is half of the Kubernetes node.
resources:
  requests: {cpu: 250m, memory: 512Mi}

# Admits only the cluster's own pods to the controller and inter-broker ports.
networkPolicy: true
# NetworkPolicy peers that may reach the client and registry ports, and the HTTP port. An empty list admits all.
networkPolicyFrom:
  clients: []
  metrics: []
updateStrategy: RollingUpdate
# A pod that starts becomes ready only once /health/can-stop passes. Turn this off for an image that lacks that route.
waitUntilSafe: true
# How long a stopping pod waits to reserve its stop (vltava.maintenance.wait.ms).
maintenanceWaitSeconds: 60
# The time that an update waits after a pod has become ready.
minReadySeconds: 30
podAnnotations: {}
podLabels: {}
priorityClassName: ""
# Both meet the restricted Pod Security Standard. Set a field to null to remove it.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
extraVolumes: []
extraVolumeMounts: []
nodeSelector: {}
tolerations: []
# Replaces the default, which prefers a different machine for each pod.
affinity: {}
# labelSelector defaults to the brokers. A constraint on zones replaces that of rack.fromZone.
topologySpreadConstraints: []
