{{- define "vltava.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "vltava.labels" -}}
{{ include "vltava.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "vltava.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "vltava.validate" -}}
{{- if lt (int .Values.replicas) (int .Values.controllers) }}
{{- fail "replicas must be at least controllers; for a single node, set both to 1" }}
{{- end }}
{{- if and (ne .Values.tls.clientAuth "none") (not .Values.tls.existingSecret) }}
{{- fail "tls.clientAuth needs tls.existingSecret" }}
{{- end }}
{{- if and .Values.rack.fromZone (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) }}
{{- fail "rack.fromZone needs Kubernetes 1.35, which labels pods with their zone; use rack.names" }}
{{- end }}
{{- if and .Values.rack.names (or .Values.rack.fromZone (lt (len .Values.rack.names) (int .Values.replicas))) }}
{{- fail "rack.names needs a name for each replica, and excludes rack.fromZone" }}
{{- end }}
{{- end }}
