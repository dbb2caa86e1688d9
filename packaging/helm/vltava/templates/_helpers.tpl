{{- define "vltava.name" -}}
{{ .Values.nameOverride | default .Chart.Name }}
{{- end }}

{{/* The volume claims contain this name, so its default must never change. */}}
{{- define "vltava.fullname" -}}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride }}
{{- else if not .Values.nameOverride }}
{{- .Release.Name }}
{{- else }}
{{- print .Release.Name "-" (include "vltava.name" .) | trunc 52 | trimSuffix "-" }}
{{- end }}
{{- end }}

{{- define "vltava.selector" -}}
app.kubernetes.io/name: {{ include "vltava.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "vltava.labels" -}}
{{ include "vltava.ownLabels" . }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "vltava.ownLabels" -}}
{{ include "vltava.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "vltava.domain" -}}
{{ include "vltava.fullname" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Takes the context and a setting's name. Not empty if config or extraEnv has that setting. */}}
{{- define "vltava.sets" -}}
{{- $values := (first .).Values }}
{{- $variable := print "VLTAVA_" (last . | upper | replace "." "_") }}
{{- if hasKey ($values.config | default dict) (last .) }}true{{ end }}
{{- range $values.extraEnv }}{{ if eq .name $variable }}true{{ end }}{{ end }}
{{- end }}

{{/* Its variable may omit the second VLTAVA_. */}}
{{- define "vltava.hasHttpPassword" -}}
{{ include "vltava.sets" (list . "vltava.http.password") }}{{ include "vltava.sets" (list . "http.password") }}
{{- end }}

{{- define "vltava.image" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* Empty for the images up to 0.4, and "assumed" if neither the tag nor the installed cluster identifies the image. */}}
{{- define "vltava.hasShell" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion }}
{{- if kindIs "bool" .Values.image.shell }}
{{- if .Values.image.shell }}true{{ end }}
{{- else if regexMatch `^v?0\.([5-9]|[1-9]\d+)\b` $tag }}true
{{- else if not (regexMatch `^v?0\.[1-4]\b|6bb0077|9a06232|f2c0cdb|574ba19` $tag) }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "vltava.fullname" .) }}
{{- $isKept := hasSuffix (print ":" $tag) (first .spec.template.spec.containers).image }}
{{- if or (not $isKept) (eq (dig "annotations" "vltava/shell" "" .metadata) "true") }}true{{ end }}
{{- else }}assumed
{{- end }}
{{- end }}
{{- end }}

{{- define "vltava.decommissions" -}}
{{- if and .Values.scaleDown.decommission (include "vltava.hasShell" .) }}true{{ end }}
{{- end }}

{{/* Empty without TLS. */}}
{{- define "vltava.tlsSecret" -}}
{{- if .Values.tls.certManager.issuerRef }}{{ include "vltava.fullname" . }}-tls{{ else }}{{ .Values.tls.existingSecret | default "" }}{{ end }}
{{- end }}

{{/* Not empty if the sidecar maintains the key store. */}}
{{- define "vltava.reloads" -}}
{{- $own := print (include "vltava.sets" (list . "ssl.keystore.key")) (include "vltava.sets" (list . "ssl.keystore.certificate.chain")) (include "vltava.sets" (list . "ssl.keystore.location")) }}
{{- if and (include "vltava.tlsSecret" .) .Values.tls.reload (not $own) (include "vltava.hasShell" .) }}true{{ end }}
{{- end }}

{{- define "vltava.protocol" -}}
{{ if .Values.auth.existingSecret }}SASL_{{ end }}{{ if include "vltava.tlsSecret" . }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* The bytes of a Kubernetes quantity. */}}
{{- define "vltava.bytes" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) }}
{{- if not (hasKey $units $unit) }}{{ fail (print . " is not a Kubernetes quantity, such as 20Gi") }}{{ end }}
{{- toString . | trimSuffix $unit | mulf (get $units $unit) | int64 }}
{{- end }}

{{/* The size in the claim template, which is immutable. */}}
{{- define "vltava.initialSize" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "vltava.fullname" .) }}
{{- (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- else }}
{{- .Values.storage.initialSize | default .Values.storage.size }}
{{- end }}
{{- end }}

{{/* Not empty if the installed cluster has more nodes, even if it is scaled to 0. */}}
{{- define "vltava.shrinks" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "vltava.fullname" .) }}
{{- if lt (int $.Values.replicas) (max .spec.replicas (dig "annotations" "vltava/replicas" 0 .metadata)) }}true{{ end }}
{{- end }}
{{- end }}

{{/* Not empty under plain `helm template`. Helm and Argo CD otherwise pass the cluster's kinds, and wait for hooks. */}}
{{- define "vltava.lacksHooks" -}}
{{- if not (.Capabilities.APIVersions.Has "apps/v1/StatefulSet") }}true{{ end }}
{{- end }}

{{/* A Job is immutable, so without hooks to replace it, each set of values needs its own. */}}
{{- define "vltava.decommissionJob" -}}
{{ include "vltava.fullname" . | trunc 43 }}-decommission
{{- if include "vltava.lacksHooks" . }}-{{ list .Values .Chart.Version | toJson | sha256sum | trunc 6 }}{{ end }}
{{- end }}
