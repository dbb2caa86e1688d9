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

{{/* Takes the context and a setting's name. Not empty if config or extraEnv has that setting. */}}
{{- define "vltava.sets" -}}
{{- $values := (first .).Values }}
{{- $variable := print "VLTAVA_" (last . | upper | replace "." "_") }}
{{- if hasKey ($values.config | default dict) (last .) }}true{{ end }}
{{- range $values.extraEnv }}{{ if eq .name $variable }}true{{ end }}{{ end }}
{{- end }}

{{- define "vltava.validate" -}}
{{- if or (include "vltava.sets" (list . "node.id")) (include "vltava.sets" (list . "broker.id")) }}
{{- fail "a node's id is the index of its pod; remove node.id and broker.id from config and extraEnv" }}
{{- end }}
{{- if and (or .Values.rack.names .Values.rack.fromZone) (include "vltava.sets" (list . "broker.rack")) }}
{{- fail "broker.rack in config or extraEnv excludes rack.names and rack.fromZone" }}
{{- end }}
{{- if and (hasKey (.Values.config | default dict) "log.dir") (not (include "vltava.sets" (list . "log.dirs"))) }}
{{- fail "log.dir in config has no effect, and the data is in /var/lib/vltava/data; remove it, or use log.dirs" }}
{{- end }}
{{- if include "vltava.sets" (list . "vltava.maintenance.wait.ms") }}
{{- fail "use maintenanceWaitSeconds instead of vltava.maintenance.wait.ms; it also sets the termination grace period" }}
{{- end }}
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
