apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "vltava.labels" . | nindent 4 }}
data:
  server.properties: |
    {{- include "vltava.properties" . | nindent 4 }}
  {{- if eq (int .Values.controllers) 1 }}
  # A node that is not the only voter must declare that it is just a broker.
  roles.properties: |
    0=broker,controller
    {{- range untilStep 1 (int .Values.replicas) 1 }}
    {{ . }}=broker
    {{- end }}
  {{- end }}
  {{- with .Values.rack.names }}
  racks.properties: |
    {{- range $index, $rack := . }}
    {{ $index }}={{ $rack }}
    {{- end }}
  {{- end }}
