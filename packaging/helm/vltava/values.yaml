# docs/containers.md has the procedures. A node's id is the index of its pod.
#
# Ports: 9092 for clients, 9093 for controllers, 9094 for replication, 9095 for external clients, 8081 for the schema
# registry, and 19092 for probes and metrics, over plain HTTP.
#
# Helm refuses to change `controllers` or the objects' name, and asks for a confirmation before it adds or removes `tls`
# or `auth`, except when it adds `tls` to a single node. Argo CD refuses only a change of `controllers`, and of a name
# that was the release's. `kubectl apply` and `kubectl scale` check nothing without scaleDown.admissionPolicy.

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
  # recognizes them by their tag, or because chart 0.1.0 installed them. Set it to true if you pushed a newer image
  # under the installed tag, and to false for an old image with another tag, or if the certificate sidecar or the
  # decommission Job does not find sh. Without a shell, the chart omits both: restart the pods after each renewal, and
  # decommission brokers yourself. With tls.certManager, also set tls.reload to false.
  shell: auto

# With `kubectl apply`, which ignores hooks, run the decommission Job before you apply a lower number.
replicas: 3
# How many of the first pods are also controllers: 1, 3 or 5. It cannot change, and replicas cannot fall below it.
controllers: 3
clusterDomain: cluster.local

scaleDown:
  # A hook decommissions brokers before their pods are removed, also in a rollback. It runs under the default service
  # account, without a mesh proxy, and connects to port 9092 with the nodes' credentials. If it cannot, turn it off and
  # decommission brokers yourself. Helm then asks for a confirmation, and Argo CD checks nothing.
  decommission: true
  # Makes the API server refuse a change of controllers, `kubectl scale` to fewer pods except 0, and lower replicas until
  # they are confirmed. Needs Kubernetes 1.30 and cluster-wide permissions.
  admissionPolicy: false

# Broker settings with Kafka's names. They go into a ConfigMap: for a secret, use ${env:NAME} with extraEnv.
# Both override the chart's defaults, but a setting that conflicts with another value, such as node.id, is refused.
# super.users adds to admin and the nodes' User:vltava-node, unless it lists the latter.
config: {}
extraEnv: []

# A new installation without auth.existingSecret or tls.clientAuth=required gets generated passwords and, without `tls`, a
# generated CA and certificate that are valid for ten years. Their Secrets, NAME-generated-*, survive `helm uninstall`.
# An upgrade keeps the security of the installation. `helm template` and Argo CD cannot generate them, and fail instead.
# If true, nothing is generated, and without `auth` every pod in Kubernetes can read and delete all data.
allowInsecure: false

tls:
  # A Secret with tls.crt, tls.key and ca.crt. Enables TLS on all Kafka listeners, and mutual TLS between nodes.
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
  # A Secret with admin-password and node-password. Enables SCRAM-SHA-512 and ACLs. Without them, anyone who reaches the
  # controller port with a certificate from the same CA can act as a node.
  # The passwords must not contain commas, quotes, backslashes or line breaks. admin-password creates the super user admin
  # in a new cluster; editing it later does not change the password.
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

# Brokers get no Kubernetes API token.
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
  # With that setting the probes run a command, which images up to 0.5.0 lack.
  passwordSecret: {}

rack:
  # Spreads the pods over zones and uses each pod's zone as its broker.rack. Needs Kubernetes 1.35.
  fromZone: false
  # Alternatively the rack of each pod, by index, where volumes already tie the pods to racks. It does not affect scheduling.
  names: []

storage:
  # Raising it expands the volume claims without a restart. They cannot shrink. A claim that you delete returns with the
  # size of the installation, until the next upgrade.
  size: 20Gi
  # The size at installation. Needed to raise size with Argo CD or `helm template`, which cannot look it up.
  initialSize: ""
  className: ""
  # The image that expands the claims. Defaults to registry.k8s.io/kubectl in the cluster's minor version.
  # Its role covers only those claims.
  kubectlImage: ""

# A memory limit becomes the memory budget (docs/production.md). Without one, the budget is half of the Kubernetes node.
resources:
  requests: {cpu: 250m, memory: 512Mi}

# Admits only the cluster's own pods to the controller and inter-broker ports.
networkPolicy: true
# NetworkPolicy peers that may reach the client and registry ports, and the HTTP port. An empty list admits all.
# The external port always admits all.
networkPolicyFrom:
  clients: []
  metrics: []
# Updates and evictions take one pod at a time, and wait until it is ready again. Kubernetes does not notice a replica that
# falls behind later. To pace an update yourself, use OnDelete and do a rolling restart (docs/restarts.md).
updateStrategy: RollingUpdate
# A pod that starts becomes ready only once /health/can-stop passes. Turn this off for an image that lacks that route.
# Until then the pod has no liveness probe, but clients reach it. If off, only minReadySeconds separates the restarts.
waitUntilSafe: true
# How long a stopping pod waits to reserve its stop (vltava.maintenance.wait.ms). It then stops anyway.
maintenanceWaitSeconds: 60
# The time that an update waits after a pod has become ready.
minReadySeconds: 30
podAnnotations: {}
# podLabels, priorityClassName, nodeSelector and tolerations also apply to the Jobs.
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
