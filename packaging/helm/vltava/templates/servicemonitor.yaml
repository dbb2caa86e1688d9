{{- include "vltava.defaults" . }}
{{- $name := include "vltava.fullname" . }}
{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{ mergeOverwrite (include "vltava.labels" . | fromYaml) (.Values.serviceMonitor.labels | default dict) | toJson }}
spec:
  selector:
    matchLabels: {{- include "vltava.selector" . | nindent 6 }}
  endpoints:
    # Only the headless Service has this port, so each pod is scraped once.
    - port: http
      path: /metrics
      {{- with .Values.serviceMonitor.passwordSecret }}
      authorization: {credentials: {{ toJson . }}}
      {{- end }}
      {{- range $key, $rules := pick .Values.serviceMonitor "relabelings" "metricRelabelings" }}
      {{- with $rules }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- with .Values.serviceMonitor.interval }}
      interval: {{ quote . }}
      {{- end }}
{{- end }}
