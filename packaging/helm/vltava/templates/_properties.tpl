{{/* The server.properties that all pods share. */}}
{{- define "vltava.properties" -}}
{{- $domain := include "vltava.domain" . }}
{{- $protocol := print (empty .Values.auth.existingSecret | ternary "" "SASL_") (empty .Values.tls.existingSecret | ternary "PLAINTEXT" "SSL") }}
{{- $voters := list }}
{{- range until (int .Values.controllers) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $.Release.Name . $domain) }}
{{- end }}
{{- $copies := min 3 .Values.controllers -}}
config.providers=env,file,directory
config.providers.file.param.allowed.paths=/etc/vltava
config.providers.directory.param.allowed.paths=/etc/vltava
log.dirs=/var/lib/vltava/data
controller.quorum.voters={{ join "," $voters }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
listeners=CLIENT://:9092,CONTROLLER://:9093,INTERNAL://:9094
advertised.listeners=CLIENT://${env:POD_NAME}.{{ $domain }}:9092,INTERNAL://${env:POD_NAME}.{{ $domain }}:9094
listener.security.protocol.map=CLIENT:{{ $protocol }},CONTROLLER:{{ $protocol }},INTERNAL:{{ $protocol }}
vltava.http.listen=:19092
default.replication.factor={{ $copies }}
min.insync.replicas={{ min 2 $copies }}
{{- if .Values.tls.existingSecret }}
ssl.keystore.type=PEM
ssl.keystore.key=${directory:/etc/vltava/tls:tls.key}
ssl.keystore.certificate.chain=${directory:/etc/vltava/tls:tls.crt}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/vltava/tls/ca.crt
listener.name.client.ssl.client.auth={{ .Values.tls.clientAuth }}
listener.name.controller.ssl.client.auth=required
listener.name.internal.ssl.client.auth=required
{{- end }}
{{- if .Values.auth.existingSecret }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:vltava-node
vltava.initial.scram.users=SCRAM-SHA-512=[name=admin,password=${env:ADMIN_PASSWORD}]
sasl.enabled.mechanisms=SCRAM-SHA-512
sasl.mechanism.controller.protocol=SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
{{- range list "controller" "internal" }}
listener.name.{{ . }}.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
  username="vltava-node" password="${env:NODE_PASSWORD}";
{{- end }}
{{- end }}
{{- range $name, $value := .Values.config }}
{{- /* toJson keeps large numbers out of exponent notation, and its escapes are those of properties files. */}}
{{ $name }}={{ toRawJson $value | trimPrefix "\"" | trimSuffix "\"" }}
{{- end }}
{{- end }}
