{{- if (.Values.tunnel).enabled }}
{{ include "fairlead.files" (dict "root" . "glob" "config/rbac/tunnel/*.yaml" "skip" list) }}
{{ include "fairlead.files" (dict "root" . "glob" "config/connector/budget.yaml" "skip" list) }}
{{ include "fairlead.workload" (dict "root" . "file" "config/connector/connector.yaml" "values" (.Values.connector | default dict)) }}
{{- else if lookup "apps/v1" "StatefulSet" "fairlead-system" "fairlead-connector" }}
{{- range (lookup "v1" "ConfigMap" "fairlead-system" "").items }}
{{- if and (hasPrefix "fairlead-aliases-" .metadata.name) (regexMatch `"(tcp|udp)":` (values (.data | default dict) | join "")) }}
{{- fail "targets still use the tunnel; keep tunnel.enabled=true until the Tenant has spec.tunnel: false and no status.tunnel, or delete the StatefulSet fairlead-connector to stop their traffic" }}
{{- end }}
{{- end }}
{{- end }}
