{{- if include "fairlead.isRelease" . -}}
{{- /* The hooks' permissions exist only while the hooks run. */ -}}
{{- $events := "pre-upgrade,pre-rollback,pre-delete" -}}
{{- $annotations := include "fairlead.hookAnnotations" $events -}}
{{- $args := ternary (list "--with-agent") list .Values.agent.enabled -}}
apiVersion: v1
kind: ServiceAccount
metadata: {name: fairlead-hook, namespace: fairlead-system, annotations: {{ $annotations }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: fairlead-hook, annotations: {{ $annotations }}}
rules:
{{ include "fairlead.agentRemovalRules" . }}
{{ include "fairlead.agentCheckRules" . }}
- {apiGroups: [fairlead.dev], resources: [tenants], verbs: [patch]}
- {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [get, create, patch]}
- {apiGroups: [fairlead.dev], resources: ["*"], verbs: [get, list, delete]}
- {apiGroups: [cluster.x-k8s.io], resources: [loadbalancers, clusterendpoints], verbs: [list]}
- {apiGroups: [cluster.x-k8s.io], resources: [loadbalancers], resourceNames: [ingress], verbs: [get, delete]}
- {apiGroups: [controlplane.cluster.x-k8s.io], resources: [externalcontrolplanes], verbs: [list]}
- {apiGroups: [infrastructure.cluster.x-k8s.io], resources: [unmanagedclusters, unmanagedclustertemplates], verbs: [list]}
- {apiGroups: [apps], resources: [daemonsets], resourceNames: [fairlead-proxy], verbs: [get, delete]}
- apiGroups: [admissionregistration.k8s.io]
  resources: [validatingadmissionpolicies, validatingadmissionpolicybindings]
  resourceNames: [fairlead-deletion]
  verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: fairlead-hook, annotations: {{ $annotations }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fairlead-hook}
subjects: [{kind: ServiceAccount, name: fairlead-hook, namespace: fairlead-system}]
{{- /* A rollback runs the hooks of the revision that it restores, and so the old version. */}}
{{ include "fairlead.hook" (dict "root" . "name" "check-hub" "args" $args "event" "pre-rollback" "account" "fairlead-hook" "values" .Values.manager) }}
{{- /* Helm installs the files in crds/, but does not upgrade them. */}}
{{ include "fairlead.hook" (dict "root" . "name" "update-crds" "args" $args "event" "pre-upgrade" "account" "fairlead-hook" "values" .Values.manager) }}
{{- /* Helm would delete the proxies' permissions before they have cleaned up their nodes. */}}
{{- $proxies := lookup "apps/v1" "DaemonSet" "fairlead-hosts" "fairlead-proxy" }}
{{- if and (not .Values.proxy.enabled) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $proxies) .Release.Name) }}
{{ include "fairlead.hook" (dict "root" . "name" "remove-proxies" "event" "pre-upgrade" "account" "fairlead-hook" "values" .Values.manager) }}
{{- end }}
{{ include "fairlead.releaseAccess" (dict "root" . "account" "fairlead-hook" "events" $events) }}
{{ include "fairlead.hook" (dict "root" . "name" "uninstall-hub" "args" $args "event" "pre-delete" "account" "fairlead-hook" "values" .Values.manager) }}
{{- end }}
