{{- include "vltava.defaults" . }}
{{- $name := include "vltava.fullname" . }}
{{- $days := 3650 }}
{{- if .Values.generated.auth }}
{{- $installed := (lookup "v1" "Secret" .Release.Namespace (print $name "-generated-auth")).data }}
{{- $fresh := dict "admin-password" (randAlphaNum 32 | b64enc) "node-password" (randAlphaNum 32 | b64enc) }}
{{- include "vltava.generatedSecret" (list . "auth" ($installed | default $fresh) dict) }}
{{- end }}
{{- if .Values.generated.tls }}
{{- /* The CA's key has a Secret of its own, which no pod mounts. */}}
{{- $ca := (lookup "v1" "Secret" .Release.Namespace (print $name "-generated-ca")).data }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace (print $name "-generated-tls") }}
{{- if not (or $ca $installed) }}
{{- $fresh := genCA (print $name "-ca") $days }}
{{- $ca = dict "ca.crt" (b64enc $fresh.Cert) "ca.key" (b64enc $fresh.Key) }}
{{- end }}
{{- with $ca }}{{ include "vltava.generatedSecret" (list $ "ca" . dict) }}{{ end }}
{{- $hosts := include "vltava.certificateHosts" . }}
{{- $data := $installed.data }}
{{- if ne $hosts (dig "metadata" "annotations" "vltava/hosts" "" $installed) }}
{{- if not $ca }}
{{- fail (print "the certificate needs other names, but the Secret " $name "-generated-ca is missing; restore it, or set tls.existingSecret") }}
{{- end }}
{{- $wanted := fromJson $hosts }}
{{- $issued := genSignedCert $name $wanted.addresses $wanted.names $days (buildCustomCert (get $ca "ca.crt") (get $ca "ca.key")) }}
{{- $data = dict "tls.crt" (b64enc $issued.Cert) "tls.key" (b64enc $issued.Key) "ca.crt" (get $ca "ca.crt") }}
{{- end }}
{{- include "vltava.generatedSecret" (list . "tls" $data (dict "vltava/hosts" $hosts)) }}
{{- end }}
