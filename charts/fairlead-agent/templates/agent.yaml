{{ include "fairlead.files" (dict "root" . "glob" "config/rbac/tenant/*.yaml" "skip" list) }}
{{- if .Values.ingress.enabled }}
{{ include "fairlead.ingressObjects" . }}
{{- end }}
{{- $annotations := dict }}
{{- with .Values.joinToken | trim }}
{{- $kubeconfig := b64dec . | fromYaml }}
{{- if not $kubeconfig.clusters }}{{ fail "joinToken is malformed; copy the whole output of kubectl fairlead token create tenant" }}{{ end }}
{{- /* The agent must restart for another address or tenant. The checksum must not help to guess a proxy's password. */}}
{{- $public := regexReplaceAll `://[^"/]*@` (omit $kubeconfig "users" | toJson) "://" }}
{{- $_ := set $annotations "fairlead.dev/hub-checksum" (sha256sum $public) }}
---
apiVersion: v1
kind: Secret
metadata: {name: fairlead-hub, namespace: fairlead-system}
data: {kubeconfig: {{ quote . }}}
{{- end }}
{{- $args := ternary (list "--ingress") list .Values.ingress.enabled }}
{{- if (.Values.tunnel).enabled }}{{ $args = append $args "--tunnel" }}{{ end }}
{{- with .Values.ingress.secretNamespaces }}{{ $args = append $args (printf "--secret-namespaces=%s" (join "," .)) }}{{ end }}
{{- if eq (include "fairlead.defaultController" .) "false" }}{{ $args = append $args "--default-controller=false" }}{{ end }}
{{ include "fairlead.files" (dict "root" . "glob" "config/agent/service.yaml" "skip" list) }}
{{ include "fairlead.workload" (dict "root" . "file" "config/agent/agent.yaml" "values" .Values.agent "args" $args "annotations" $annotations) }}
