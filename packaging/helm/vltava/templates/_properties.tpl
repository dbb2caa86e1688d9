{{/* The server.properties that all pods share. A node warns of a setting that is in it twice. */}}
{{- define "vltava.properties" -}}
{{- $text := include "vltava.defaultProperties" . }}
{{- range $name, $value := .Values.config }}
{{- if and (eq $name "super.users") $.Values.auth.existingSecret }}
{{- /* A list with the nodes' user is complete, and may omit admin on purpose. */}}
{{- if not (has "User:vltava-node" (toString $value | nospace | splitList ";")) }}
{{- $value = list "User:admin;User:vltava-node" $value | compact | join ";" }}
{{- end }}
{{- end }}
{{- /* The checks of an upgrade read the chart's own values of these. */}}
{{- if not (has $name (list "controller.quorum.voters" "listener.security.protocol.map")) }}
{{- $text = regexReplaceAll (printf `(?m)\n?^%s=(.*\\\n)*.*` (regexQuoteMeta $name)) $text "" | trim }}
{{- end }}
{{- /* toJson keeps large numbers out of exponent notation, and its escapes are those of properties files. */}}
{{- $text = printf "%s\n%s=%s" $text $name (toRawJson $value | trimPrefix "\"" | trimSuffix "\"") }}
{{- end }}
{{- $text }}
{{- end }}

{{- define "vltava.defaultProperties" -}}
{{- $domain := include "vltava.domain" . }}
{{- $protocol := include "vltava.protocol" . }}
{{- $voters := list }}
{{- range until (int .Values.controllers) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . (include "vltava.fullname" $) . $domain) }}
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
{{- with .Values.maintenanceWaitSeconds }}
{{- /* Releases up to 0.4 ignore it here, but would refuse it as an argument. */}}
vltava.maintenance.wait.ms={{ mul . 1000 }}
{{- end }}
{{- if include "vltava.tlsSecret" . }}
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
{{- end }}

{{/*
Settings that need the pod's volumes or variables, as YAML. They are arguments, because a pod of the previous revision
reads the new ConfigMap if it restarts during an update.
*/}}
{{- define "vltava.podSettings" -}}
{{- if include "vltava.reloads" . }}
ssl.keystore.location: /etc/vltava/keystore/tls.pem
ssl.keystore.key: ""
ssl.keystore.certificate.chain: ""
{{- /* A listener with its own inline key must not inherit the file. */}}
{{- range list "client" "controller" "internal" "external" }}
{{- $prefix := print "listener.name." . ".ssl.keystore." }}
{{- if and (include "vltava.sets" (list $ (print $prefix "key"))) (not (include "vltava.sets" (list $ (print $prefix "location")))) }}
{{ $prefix }}location: ""
{{- end }}
{{- end }}
{{- end }}
{{- if .Values.external.enabled }}
{{- $host := print "$(POD_NAME)." (include "vltava.domain" .) }}
{{- $protocol := include "vltava.protocol" . }}
listeners: CLIENT://:9092,CONTROLLER://:9093,INTERNAL://:9094,EXTERNAL://:9095
advertised.listeners: CLIENT://{{ $host }}:9092,INTERNAL://{{ $host }}:9094,EXTERNAL://${file:/etc/vltava/config/external.properties:$(POD_INDEX)}
listener.security.protocol.map: CLIENT:{{ $protocol }},CONTROLLER:{{ $protocol }},INTERNAL:{{ $protocol }},EXTERNAL:{{ $protocol }}
{{- if include "vltava.tlsSecret" . }}
listener.name.external.ssl.client.auth: {{ .Values.tls.clientAuth }}
{{- end }}
{{- end }}
{{- if .Values.schemaRegistry.enabled }}
vltava.schema.registry.listen: ":8081"
vltava.schema.registry.listener.name: CLIENT
{{- if .Values.schemaRegistry.allowInsecure }}
vltava.schema.registry.allow.insecure: "true"
{{- end }}
{{- end }}
{{- range $key, $value := pick .Values.bucket "url" "endpoint" "region" }}
{{- if $value }}
vltava.remote.storage.{{ $key }}: {{ quote $value }}
{{- end }}
{{- end }}
{{- if .Values.bucket.existingSecret }}
vltava.remote.storage.access.key.id: ${env:BUCKET_ACCESS_KEY_ID}
vltava.remote.storage.secret.access.key: ${env:BUCKET_SECRET_ACCESS_KEY}
{{- end }}
{{- end }}

{{/* Takes the context, a user and the variable with its password. */}}
{{- define "vltava.clientProperties" -}}
{{- $root := first . -}}
config.providers=env,directory
{{- $servers := list }}
{{- range until (int $root.Values.controllers) }}
{{- $servers = append $servers (printf "%s-%d.%s:9092" (include "vltava.fullname" $root) . (include "vltava.domain" $root)) }}
{{- end }}
bootstrap.servers={{ join "," $servers }}
security.protocol={{ include "vltava.protocol" $root }}
{{- if include "vltava.tlsSecret" $root }}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/vltava/tls/ca.crt
ssl.keystore.type=PEM
ssl.keystore.key=${directory:/etc/vltava/tls:tls.key}
ssl.keystore.certificate.chain=${directory:/etc/vltava/tls:tls.crt}
{{- end }}
{{- if $root.Values.auth.existingSecret }}
sasl.mechanism=SCRAM-SHA-512
sasl.username={{ index . 1 }}
sasl.password=${env:{{ last . }}}
{{- end }}
{{- end }}
