{{- /* Helm replaces the agent's CRDs. Older ones would prune newer fields, which may restrict access. */ -}}
{{- if and .Values.ingress.enabled (include "fairlead.isRelease" .) -}}
{{- $account := "fairlead-agent-check" -}}
{{- $events := "pre-upgrade,pre-rollback" -}}
{{- $annotations := include "fairlead.hookAnnotations" $events -}}
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{ $account }}, namespace: fairlead-system, annotations: {{ $annotations }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ $account }}, annotations: {{ $annotations }}}
rules:
- {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
{{ include "fairlead.agentCheckRules" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ $account }}, annotations: {{ $annotations }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $account }}}
subjects: [{kind: ServiceAccount, name: {{ $account }}, namespace: fairlead-system}]
{{ include "fairlead.releaseAccess" (dict "root" . "account" $account "events" $events) }}
{{ include "fairlead.hook" (dict "root" . "name" "check-agent" "event" $events "account" $account "values" .Values.agent) }}
{{- end }}
