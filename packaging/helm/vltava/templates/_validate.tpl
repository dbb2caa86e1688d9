{{- define "vltava.validate" -}}
{{- $tls := include "vltava.tlsSecret" . }}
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
{{- fail "replicas must be at least controllers; a cluster cannot shrink below the controllers that it was installed with. Only for a new single node, set both to 1" }}
{{- end }}
{{- if and (ne .Values.tls.clientAuth "none") (not $tls) }}
{{- fail "tls.clientAuth needs tls.existingSecret or tls.certManager.issuerRef" }}
{{- end }}
{{- if and .Values.rack.fromZone (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) }}
{{- fail "rack.fromZone needs Kubernetes 1.35, which labels pods with their zone; use rack.names" }}
{{- end }}
{{- if and .Values.rack.names (or .Values.rack.fromZone (lt (len .Values.rack.names) (int .Values.replicas))) }}
{{- fail "rack.names needs a name for each replica, and excludes rack.fromZone" }}
{{- end }}
{{- if and .Chart.IsRoot (hasKey .Values "enabled") (not .Values.enabled) }}
{{- fail "enabled is only for the condition of a parent chart" }}
{{- end }}
{{- with .Values.tls.certManager }}
{{- if and .issuerRef $.Values.tls.existingSecret }}
{{- fail "tls.certManager excludes tls.existingSecret" }}
{{- end }}
{{- if and (or .issuerRef .dnsNames .duration .renewBefore) (not (.issuerRef).name) }}
{{- fail "tls.certManager needs issuerRef.name" }}
{{- end }}
{{- end }}
{{- if and .Values.tls.certManager.issuerRef .Values.tls.reload (not (include "vltava.hasShell" .)) }}
{{- fail "tls.certManager needs an image of 0.5 or later to load renewed certificates; if this is one, set image.shell=true" }}
{{- end }}
{{- if and (include "vltava.lacksHooks" .) (include "vltava.reloads" .) (eq (include "vltava.hasShell" .) "assumed") }}
{{- fail "image.tag does not name a release, and reloading certificates needs a shell; set image.shell to true for 0.5 or later, or to false for an older image" }}
{{- end }}
{{- range $key, $context := pick .Values "podSecurityContext" "securityContext" }}
{{- if hasKey ($context | default dict) "enabled" }}
{{- fail (print $key " takes only Kubernetes' fields; remove enabled, and set a field to null to omit it") }}
{{- end }}
{{- end }}
{{- $secured := and $tls (or .Values.auth.existingSecret (eq .Values.tls.clientAuth "required")) }}
{{- range $key, $value := pick .Values "external" "schemaRegistry" }}
{{- if and $value.enabled (not $secured) (not $value.allowInsecure) }}
{{- fail (printf "%s needs TLS, and auth.existingSecret or tls.clientAuth=required; to expose it without them, set %s.allowInsecure" $key $key) }}
{{- end }}
{{- end }}
{{- if .Values.external.enabled }}{{ include "vltava.validateExternal" . }}{{ end }}
{{- with .Values.bucket }}
{{- if and (or .endpoint .region .existingSecret) (not .url) }}
{{- fail "bucket needs bucket.url" }}
{{- end }}
{{- end }}
{{- if and .Values.serviceAccount.annotations (not .Values.serviceAccount.create) }}
{{- fail "serviceAccount.annotations needs serviceAccount.create" }}
{{- end }}
{{- if and (or .Values.networkPolicyFrom.clients .Values.networkPolicyFrom.metrics) (not .Values.networkPolicy) }}
{{- fail "networkPolicyFrom needs networkPolicy" }}
{{- end }}
{{- range $label, $_ := include "vltava.ownLabels" . | fromYaml }}
{{- range $key, $labels := pick $.Values "podLabels" "commonLabels" }}
{{- if hasKey ($labels | default dict) $label }}
{{- fail (print "the chart sets " $label "; remove it from " $key) }}
{{- end }}
{{- end }}
{{- end }}
{{- range .Values.extraEnv }}
{{- if and $.Values.auth.existingSecret (eq .name "VLTAVA_SUPER_USERS") .value (not (contains "User:vltava-node" .value)) }}
{{- fail "VLTAVA_SUPER_USERS would drop the nodes' own user; add User:vltava-node, or set super.users in config" }}
{{- end }}
{{- end }}
{{- if hasPrefix "https://" (get (.Values.config | default dict) "vltava.http.listen" | toString) }}
{{- fail "the probes use plain HTTP; remove vltava.http.listen from config" }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled (include "vltava.hasHttpPassword" .) (not .Values.serviceMonitor.passwordSecret) }}
{{- fail "with vltava.http.password, Prometheus needs serviceMonitor.passwordSecret" }}
{{- end }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "vltava.fullname" .) }}
{{- range list (dig "metadata" "annotations" "vltava/storage-size" 0 $installed) (include "vltava.initialSize" .) }}
{{- if lt (include "vltava.bytes" $.Values.storage.size | int64) (include "vltava.bytes" . | int64) }}
{{- fail (print "volumes cannot shrink; storage.size must be at least " .) }}
{{- end }}
{{- end }}
{{- with .Values.generated.obstacle }}
{{- fail (print . ". Set auth.existingSecret and tls.existingSecret (docs/containers.md), or allowInsecure=true for a cluster without authentication") }}
{{- end }}
{{- end }}

{{- define "vltava.validateExternal" -}}
{{- with .Values.external }}
{{- if eq (empty .domain) (empty .hosts) }}
{{- fail "external needs either domain or hosts" }}
{{- end }}
{{- if and .hosts (lt (len (eq .type "NodePort" | ternary .hosts (uniq .hosts))) (int $.Values.replicas)) }}
{{- fail "external.hosts needs a host for each replica; only with NodePort may they be the same" }}
{{- end }}
{{- if and (eq .type "NodePort") (eq (int .port) 9095) }}
{{- fail "with NodePort, set external.port to a free node port, such as 30090" }}
{{- end }}
{{- if and .loadBalancerSourceRanges (ne .type "LoadBalancer") }}
{{- fail "external.loadBalancerSourceRanges needs the type LoadBalancer" }}
{{- end }}
{{- end }}
{{- end }}

{{/* Compares the values with the installed cluster, where Helm can look that up. */}}
{{- define "vltava.validateUpgrade" -}}
{{- $name := include "vltava.fullname" . }}
{{- with lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "server.properties" "" }}
{{- $voters := regexFind "controller.quorum.voters=.*" . | splitList "," | len }}
{{- if ne $voters (int $.Values.controllers) }}
{{- fail (print "controllers cannot change after the installation; keep it at " $voters) }}
{{- end }}
{{- $before := regexFind "map=CLIENT:[A-Z_]+" . | trimPrefix "map=CLIENT:" }}
{{- $after := include "vltava.protocol" $ }}
{{- if ne $before $after }}
{{- $installed := lookup "v1" "ConfigMap" $.Release.Namespace $name }}
{{- $pods := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
{{- $confirmation := printf "%s@%d" $after (dig "metadata" "generation" 0 $pods | int) }}
{{- $onlyEncryptsOneNode := and (eq $after (replace "PLAINTEXT" "SSL" $before)) (le (dig "spec" "replicas" 0 $pods | int) 1) }}
{{- if and (not $onlyEncryptsOneNode) (ne $confirmation (dig "annotations" "vltava/protocol" "" $installed.metadata)) }}
{{- fail (printf "this would switch the listeners from %s to %s; pass the tls and auth values of the installation. A switch needs all pods restarted together, and does not create the user admin. One to PLAINTEXT also needs VLTAVA_REMOVE_SECURITY=true in extraEnv. To switch anyway, confirm with: kubectl annotate --overwrite --namespace %s configmap %s vltava/protocol=%s" $before $after $.Release.Namespace $name $confirmation) }}
{{- end }}
{{- end }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $confirmation := printf "%d@%d" (int $.Values.replicas) (int .metadata.generation) }}
{{- if and (include "vltava.shrinks" $) (not (include "vltava.decommissions" $)) (ne $confirmation (dig "annotations" "vltava/scale-down" "" .metadata)) }}
{{- fail (printf "decommission the last brokers, then confirm with: kubectl annotate --overwrite --namespace %s statefulset %s vltava/scale-down=%s" $.Release.Namespace $name $confirmation) }}
{{- end }}
{{- else }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $chart := dig "annotations" "vltava/chart" (dig "labels" "app.kubernetes.io/name" "" .metadata) .metadata }}
{{- if and (eq $chart $.Chart.Name) (eq $.Release.Name (dig "labels" "app.kubernetes.io/instance" "" .metadata)) }}
{{- fail (printf "this would replace the cluster %s with an empty one; keep nameOverride and fullnameOverride as they were" .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
