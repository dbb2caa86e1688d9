{{/* What the brokers' pods and those of the Jobs have in common. */}}
{{- define "vltava.podSpec" -}}
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/*
Without the selector's labels, so that the Services and the disruption budget ignore the pod, and without the proxy of a
service mesh, which would keep the Job from completing.
*/}}
{{- define "vltava.jobMetadata" -}}
labels: {{ merge (dict "vltava/job-of" (include "vltava.fullname" .) "sidecar.istio.io/inject" "false") (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toJson }}
annotations: {linkerd.io/inject: disabled}
{{- end }}

{{- define "vltava.jobContainer" -}}
resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {cpu: 500m, memory: 512Mi}
securityContext: {{ toJson .Values.securityContext }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* Takes the context, and once or watch. */}}
{{- define "vltava.keystoreContainer" -}}
{{- $root := first . -}}
- name: keystore-{{ last . }}
  {{- include "vltava.image" $root | nindent 2 }}
  command:
    - sh
    - -c
    - |
      {{- $root.Files.Get "files/keystore.sh" | trim | nindent 6 }}
    - keystore
    - {{ last . }}
  # Equal, so that the pod can be in the Guaranteed class.
  resources:
    requests: {cpu: 50m, memory: 32Mi}
    limits: {cpu: 50m, memory: 32Mi}
  securityContext: {{ toJson $root.Values.securityContext }}
  volumeMounts:
    - {name: tls, mountPath: /etc/vltava/tls, readOnly: true}
    - {name: keystore, mountPath: /etc/vltava/keystore}
{{- end }}

{{/* Takes the context and a path. An HTTP probe cannot take its password from a Secret. */}}
{{- define "vltava.probe" -}}
{{- if include "vltava.hasHttpPassword" (first .) -}}
exec: {command: [vltava, health-check, --config=/etc/vltava/config/server.properties, "--path={{ last . }}"]}
{{- else -}}
httpGet: {path: {{ last . | quote }}, port: http}
{{- end }}
{{- end }}
