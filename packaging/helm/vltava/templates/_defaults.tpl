{{/* `helm upgrade --reuse-values` hides values.yaml, so supply the defaults that chart 0.1.0 lacked. */}}
{{- define "vltava.defaults" -}}
{{- if not (and (hasKey .Values.storage "kubectlImage") (hasKey .Values "nameOverride")) }}
{{- range $key, $default := include "vltava.addedValues" . | fromYaml }}
{{- $_ := set $.Values $key (mergeOverwrite $default (get $.Values $key | default dict)) }}
{{- end }}
{{- end }}
{{- include "vltava.secureByDefault" . }}
{{- end }}

{{- define "vltava.addedValues" -}}
scaleDown: {decommission: true}
tls: {reload: true, certManager: {}}
external: {type: LoadBalancer, port: 9095}
schemaRegistry: {}
bucket: {}
serviceAccount: {}
serviceMonitor: {}
networkPolicyFrom: {}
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
{{- end }}
