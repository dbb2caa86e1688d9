{{- if .Values.networkPolicy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "vltava.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "vltava.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9092}, {port: 19092}]
    - ports: [{port: 9093}, {port: 9094}]
      from:
        - podSelector:
            matchLabels: {{- include "vltava.selector" . | nindent 14 }}
{{- end }}
