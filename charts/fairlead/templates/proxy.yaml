{{- if .Values.proxy.enabled -}}
{{ include "fairlead.files" (dict "root" . "glob" "config/proxy/*.yaml" "skip" (list "DaemonSet" "Role/fairlead-proxy-pool")) }}
{{- /* The last --pool overrides the one in the manifest. */}}
{{- $pool := "edge" }}
{{- range regexFindAll `--pool[= ]\S+` (join " " .Values.proxy.extraArgs) -1 }}
{{- $pool = regexReplaceAll `^--pool[= ]` . "" }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: fairlead-proxy-pool, namespace: fairlead-hosts}
rules:
- apiGroups: [fairlead.dev]
  resources: [proxypools]
  resourceNames: [{{ quote $pool }}]
  verbs: [join]
{{- $affinity := include "fairlead.proxyAffinity" . | fromYaml }}
{{- $args := list (ternary "--http-dataplane=envoy" "--http-dataplane=builtin" .Values.envoy.enabled) }}
{{- $otlp := .Values.envoy.openTelemetry | default dict }}
{{- if and .Values.envoy.enabled $otlp.endpoint }}
{{- $args = append $args (printf "--otlp-endpoint=%s" $otlp.endpoint) }}
{{- if eq (toString $otlp.logs) "false" }}{{ $args = append $args "--otlp-logs=false" }}{{ end }}
{{- if $otlp.tracePercent }}{{ $args = append $args (printf "--otlp-trace-percent=%v" $otlp.tracePercent) }}{{ end }}
{{- if or $otlp.tls $otlp.caBundle }}{{ $args = append $args "--otlp-tls" }}{{ end }}
{{- if $otlp.caBundle }}{{ $args = append $args "--otlp-ca-file=/etc/envoy/otlp-ca.crt" }}{{ end }}
{{- end }}
{{- $userspace := eq (.Values.proxy.wireguard | default "kernel") "userspace" }}
{{- if $userspace }}{{ $args = append $args "--wireguard=userspace" }}{{ end }}
{{- $proxy := include "fairlead.workload" (dict "root" . "file" "config/proxy/proxy.yaml" "values" .Values.proxy "args" $args "affinity" $affinity) | fromYaml }}
{{- if $userspace }}
{{- /* The default device rules of runc allow this device, so the container needs no further privilege. */}}
{{- $pod := $proxy.spec.template.spec }}
{{- $container := first $pod.containers }}
{{- $_ := set $pod "volumes" (append $pod.volumes (dict "name" "tun" "hostPath" (dict "path" "/dev/net/tun" "type" "CharDevice"))) }}
{{- $_ = set $container "volumeMounts" (append $container.volumeMounts (dict "name" "tun" "mountPath" "/dev/net/tun")) }}
{{- /* The proxy's process now carries the tunnels' packets, like a connector. */}}
{{- if not .Values.proxy.resources }}{{ $_ = set $container.resources.requests "cpu" "500m" }}{{ end }}
{{- end }}
---
{{ toYaml $proxy }}
{{- if .Values.envoy.enabled }}
{{- $file := "config/proxy-envoy/envoy.yaml" }}
{{- $envoy := first (.Files.Get $file | fromYaml).spec.template.spec.containers }}
{{- $image := .Values.envoy.image | default $envoy.image }}
{{- /* Merging keeps the memory limit if the values set only requests. */}}
{{- $resources := mergeOverwrite $envoy.resources (.Values.envoy.resources | default dict) }}
{{- $values := merge (pick .Values.proxy "nodeSelector" "tolerations") .Values.envoy }}
{{- $_ := set $values "resources" $resources }}
{{- /* Envoy reads its files only when it starts. */}}
{{- $annotations := dict "checksum/config" (print (.Files.Get "config/proxy-envoy/envoy.json") $otlp.caBundle | sha256sum) }}
{{- $options := dict "root" . "file" $file "values" $values "image" $image "affinity" $affinity "annotations" $annotations }}
{{- $daemonSet := include "fairlead.workload" $options | fromYaml }}
{{- $pod := $daemonSet.spec.template.spec }}
{{- $container := first $pod.containers }}
{{- with .Values.envoy.shutdownTimeoutSeconds }}
{{- $_ = set $container "command" (append (initial $container.command) (printf "--shutdown-timeout=%ds" (int .))) }}
{{- $_ = set $pod "terminationGracePeriodSeconds" (add . 10) }}
{{- end }}
{{- with .Values.envoy.workers }}
{{- $_ = set $container "command" (append $container.command (printf "--workers=%d" (int .))) }}
{{- end }}
---
{{ toYaml $daemonSet }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: fairlead-envoy, namespace: fairlead-hosts}
data:
  envoy.json: {{ .Files.Get "config/proxy-envoy/envoy.json" | quote }}
  {{- with $otlp.caBundle }}
  otlp-ca.crt: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}
