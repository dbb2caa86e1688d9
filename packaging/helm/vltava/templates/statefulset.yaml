{{- include "vltava.defaults" . }}
{{- $name := include "vltava.fullname" . }}
{{- include "vltava.validate" . }}
{{- include "vltava.validateUpgrade" . }}
{{- $reloads := include "vltava.reloads" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "vltava.labels" . | nindent 4 }}
  annotations:
    vltava/chart: {{ .Chart.Name }}
    vltava/controllers: {{ quote .Values.controllers }}
    vltava/replicas: {{ quote .Values.replicas }}
    vltava/shell: {{ include "vltava.hasShell" . | empty | not | quote }}
    vltava/storage-size: {{ quote .Values.storage.size }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # No pod is ready until a majority of the controllers runs.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  updateStrategy:
    type: {{ .Values.updateStrategy }}
    {{- if eq .Values.updateStrategy "RollingUpdate" }}
    # Without this, a broken pod that is deleted during an update can return with the previous revision.
    rollingUpdate: {partition: 0}
    {{- end }}
  selector:
    matchLabels: {{- include "vltava.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ mergeOverwrite (include "vltava.labels" . | fromYaml) (.Values.podLabels | default dict) | toJson }}
      annotations:
        kubectl.kubernetes.io/default-container: vltava
        {{- if .Values.external.enabled }}
        checksum/external: {{ pick .Values.external "type" "domain" "hosts" "port" | toJson | sha256sum }}
        {{- end }}
        checksum/config: {{ print (include "vltava.properties" .) .Values.rack.names | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      # An empty name would keep the previous account.
      serviceAccountName: {{ .Values.serviceAccount.name | default (empty .Values.serviceAccount.create | ternary "default" $name) }}
      # The wait for maintenance, and then the controlled shutdown.
      terminationGracePeriodSeconds: {{ add .Values.maintenanceWaitSeconds 60 }}
      {{- include "vltava.podSpec" . | nindent 6 }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "vltava.selector" . | nindent 20 }}
        {{- end }}
      {{- $spread := .Values.topologySpreadConstraints | default list }}
      {{- $zone := "topology.kubernetes.io/zone" }}
      {{- $needsZone := .Values.rack.fromZone }}
      {{- range $spread }}{{ if eq .topologyKey $zone }}{{ $needsZone = false }}{{ end }}{{ end }}
      {{- if $needsZone }}
      {{- $spread = append $spread (dict "maxSkew" 1 "topologyKey" $zone "whenUnsatisfiable" "DoNotSchedule") }}
      {{- end }}
      {{- with $spread }}
      topologySpreadConstraints:
        {{- range . }}
        - {{ set (deepCopy .) "labelSelector" (.labelSelector | default (dict "matchLabels" (include "vltava.selector" $ | fromYaml))) | toJson }}
        {{- end }}
      {{- end }}
      {{- if $reloads }}
      initContainers: {{- include "vltava.keystoreContainer" (list . "once") | nindent 8 }}
      {{- end }}
      containers:
        - name: vltava
          {{- include "vltava.image" . | nindent 10 }}
          args:
            - serve
            - --config=/etc/vltava/config/server.properties
            - --node-id=$(POD_INDEX)
            {{- if and (eq (int .Values.controllers) 1) (not (include "vltava.sets" (list . "process.roles"))) }}
            - --set=process.roles=${file:/etc/vltava/config/roles.properties:$(POD_INDEX)}
            {{- end }}
            {{- if .Values.rack.names }}
            - --set=broker.rack=${file:/etc/vltava/config/racks.properties:$(POD_INDEX)}
            {{- end }}
            {{- range $setting, $value := include "vltava.podSettings" . | fromYaml }}
            {{- if include "vltava.sets" (list $ $setting) }}
            {{- fail (print "external, schemaRegistry or bucket sets " $setting "; remove it from config and extraEnv") }}
            {{- end }}
            - {{ print "--set=" $setting "=" $value | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            {{- if .Values.rack.fromZone }}
            - name: VLTAVA_BROKER_RACK
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- end }}
            {{- with .Values.auth.existingSecret }}
            - name: ADMIN_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ quote . }}, key: admin-password}
            - name: NODE_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ quote . }}, key: node-password}
            {{- end }}
            {{- with .Values.bucket.existingSecret }}
            - name: BUCKET_ACCESS_KEY_ID
              valueFrom:
                secretKeyRef: {name: {{ quote . }}, key: access-key-id}
            - name: BUCKET_SECRET_ACCESS_KEY
              valueFrom:
                secretKeyRef: {name: {{ quote . }}, key: secret-access-key}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: internal, containerPort: 9094}
            - {name: http, containerPort: 19092}
            {{- if .Values.external.enabled }}
            - {name: external, containerPort: 9095}
            {{- end }}
            {{- if .Values.schemaRegistry.enabled }}
            - {name: registry, containerPort: 8081}
            {{- end }}
          startupProbe:
            {{- if .Values.waitUntilSafe }}
            # Until this passes the pod is not ready, which holds back updates and evictions. As the readiness probe, it would make
            # all pods unready when one breaks, and the disruption budget would then protect the broken one.
            {{ include "vltava.probe" (list . "/health/can-stop?allow-downtime") }}
            periodSeconds: 5
            timeoutSeconds: 20
            # Catching up may take any time, and a restart would not shorten it.
            failureThreshold: 1000000
            {{- else }}
            {{ include "vltava.probe" (list . "/health/live") }}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
            {{- end }}
          livenessProbe:
            {{ include "vltava.probe" (list . "/health/live") }}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            {{ include "vltava.probe" (list . "/health") }}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext: {{ toJson .Values.securityContext }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/vltava}
            - {name: config, mountPath: /etc/vltava/config, readOnly: true}
            {{- if include "vltava.tlsSecret" . }}
            - {name: tls, mountPath: /etc/vltava/tls, readOnly: true}
            {{- end }}
            {{- if $reloads }}
            - {name: keystore, mountPath: /etc/vltava/keystore, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- if $reloads }}
        {{- include "vltava.keystoreContainer" (list . "watch") | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        {{- with include "vltava.tlsSecret" . }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- if $reloads }}
        - name: keystore
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ include "vltava.initialSize" . | quote }}}
