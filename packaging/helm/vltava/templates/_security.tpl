{{/*
Secures a new installation: names a generated Secret in tls.existingSecret and auth.existingSecret, where the values leave
them empty, and lists it under `generated`. An installed cluster keeps what it has, which its generated Secrets show.
Those outlive their cluster, so they count only beside its ConfigMap or volume claim, or if its StatefulSet uses them.
*/}}
{{- define "vltava.secureByDefault" -}}
{{- if not (hasKey .Values "generated") }}
{{- $generated := dict }}
{{- $_ := set .Values "generated" $generated }}
{{- $hasTls := include "vltava.tlsSecret" . }}
{{- $hasAuth := .Values.auth.existingSecret }}
{{- if not (or .Values.allowInsecure (and $hasTls $hasAuth) (include "vltava.sets" (list . "listener.security.protocol.map"))) }}
{{- $name := include "vltava.fullname" . }}
{{- range list "auth" "ca" "tls" }}
{{- if lookup "v1" "Secret" $.Release.Namespace (print $name "-generated-" .) }}{{ $_ := set $generated . true }}{{ end }}
{{- end }}
{{- if $generated.ca }}{{ $_ := set $generated "tls" true }}{{ end }}
{{- if $generated }}
{{- $statefulSet := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $hasRemains := or $statefulSet (lookup "v1" "ConfigMap" .Release.Namespace $name) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (print "data-" $name "-0")) }}
{{- range list "auth" "tls" }}
{{- $isUnused := and $statefulSet (not (contains (print $name "-generated-" .) (toJson $statefulSet.spec))) }}
{{- if or (not $hasRemains) $isUnused }}{{ $_ := unset $generated . }}{{ end }}
{{- end }}
{{- end }}
{{- $authenticates := or $hasAuth (eq .Values.tls.clientAuth "required") }}
{{- if not (or $authenticates $generated.auth (lookup "v1" "ConfigMap" .Release.Namespace $name) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
{{- /* With a cluster, even an empty list has a kind. */}}
{{- if not (lookup "apps/v1" "StatefulSet" .Release.Namespace "") }}
{{- $_ := set $generated "obstacle" "helm template and Argo CD can neither keep generated credentials nor see whether the cluster is new" }}
{{- else if lookup "v1" "PersistentVolumeClaim" .Release.Namespace (print "data-" $name "-0") }}
{{- $_ := set $generated "obstacle" (print "the volume claim data-" $name "-0 may hold a cluster, in which generated credentials would not work") }}
{{- else }}
{{- $_ := merge $generated (dict "auth" true "tls" (eq .Values.tls.clientAuth "none")) }}
{{- end }}
{{- end }}
{{- if $hasAuth }}{{ $_ := unset $generated "auth" }}{{ end }}
{{- if $hasTls }}{{ $_ := unset $generated "tls" }}{{ end }}
{{- range $key, $isGenerated := pick $generated "auth" "tls" }}
{{- if $isGenerated }}{{ $_ := set (get $.Values $key) "existingSecret" (print $name "-generated-" $key) }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* What a certificate for the nodes must cover, as JSON with `names` and `addresses`. */}}
{{- define "vltava.certificateHosts" -}}
{{- $name := include "vltava.fullname" . }}
{{- $service := print $name "." .Release.Namespace }}
{{- $names := list $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) (print "*." (include "vltava.domain" .)) }}
{{- $addresses := list }}
{{- if .Values.external.enabled }}
{{- with .Values.external.domain }}{{ $names = append $names (print "*." .) }}{{ end }}
{{- range .Values.external.hosts }}
{{- if regexMatch "^[0-9.]+$" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end }}
{{- end }}
{{- end }}
{{- dict "names" (uniq $names) "addresses" (uniq $addresses) | toJson }}
{{- end }}

{{/* Takes the context, the end of the name, the data in Base64, and further annotations. */}}
{{- define "vltava.generatedSecret" -}}
{{- $root := first . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "vltava.fullname" $root }}-generated-{{ index . 1 }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- include "vltava.labels" $root | nindent 4 }}
  {{- /* The volume claims outlive the release, and their cluster needs the same credentials. */}}
  annotations: {{ merge (dict "helm.sh/resource-policy" "keep") (last .) | toJson }}
data: {{ index . 2 | toJson }}
{{- end }}
