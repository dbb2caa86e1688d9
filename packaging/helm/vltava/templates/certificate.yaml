{{- include "vltava.defaults" . }}
{{- $name := include "vltava.fullname" . }}
{{- $options := .Values.tls.certManager }}
{{- if $options.issuerRef }}
{{- $hosts := include "vltava.certificateHosts" . | fromJson }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "vltava.labels" . | nindent 4 }}
spec:
  secretName: {{ include "vltava.tlsSecret" . }}
  issuerRef: {{ toJson $options.issuerRef }}
  commonName: {{ $name }}
  dnsNames: {{ concat $hosts.names ($options.dnsNames | default list) | uniq | toJson }}
  {{- with $hosts.addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  # The nodes also present it to each other.
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always}
  {{- with $options.duration }}
  duration: {{ quote . }}
  {{- end }}
  {{- with $options.renewBefore }}
  renewBefore: {{ quote . }}
  {{- end }}
{{- end }}
