{{- if include "fairlead.isRelease" . -}}
{{- $account := "fairlead-agent-hook" -}}
{{- $annotations := include "fairlead.hookAnnotations" "pre-delete" -}}
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{ $account }}, namespace: fairlead-system, annotations: {{ $annotations }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ $account }}, annotations: {{ $annotations }}}
rules:
{{ include "fairlead.agentRemovalRules" . }}
- {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses, gateways], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ $account }}, annotations: {{ $annotations }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $account }}}
subjects: [{kind: ServiceAccount, name: {{ $account }}, namespace: fairlead-system}]
---
# The tunnel's state can remain from an earlier revision, so this does not depend on tunnel.enabled.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: {{ $account }}-tunnel, namespace: fairlead-system, annotations: {{ $annotations }}}
rules:
- {apiGroups: [""], resources: [secrets], resourceNames: [fairlead-connector], verbs: [delete]}
- {apiGroups: [""], resources: [configmaps], verbs: [deletecollection]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: {{ $account }}-tunnel, namespace: fairlead-system, annotations: {{ $annotations }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $account }}-tunnel}
subjects: [{kind: ServiceAccount, name: {{ $account }}, namespace: fairlead-system}]
{{ include "fairlead.releaseAccess" (dict "root" . "account" $account "events" "pre-delete") }}
{{ include "fairlead.hook" (dict "root" . "name" "uninstall-agent" "event" "pre-delete" "account" $account "values" .Values.agent) }}
{{- end }}
