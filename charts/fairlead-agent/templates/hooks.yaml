{{- if include "fairlead.isRelease" . -}}
{{- /* Helm replaces the agent's CRDs. Older ones would prune newer fields, which may restrict access. */}}
{{- if .Values.ingress.enabled }}
{{- range list "pre-upgrade" "pre-rollback" }}
{{ include "fairlead.hook" (dict "root" $ "values" $.Values.agent
  "name" "check-agent" "event" . "rules" (include "fairlead.agentCheckRules" $)) }}
{{- end }}
{{- end }}

{{ include "fairlead.hook" (dict "root" . "values" .Values.agent
  "name" "uninstall-agent" "event" "pre-delete" "rules" (include "fairlead.agentRemovalRules" .)) }}
{{- end }}
