apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "vltava.labels" . | nindent 4 }}
data:
  server.properties: |
    {{- include "vltava.properties" . | nindent 4 }}
  {{- with .Values.rack.names }}
  racks.properties: |
    {{- range $index, $rack := . }}
    {{ $index }}={{ $rack }}
    {{- end }}
  {{- end }}
