{{- if .Values.agent.enabled -}}
{{- /* The hub's manifests have these objects too. */ -}}
{{- $skip := list "Namespace" "ClusterRole/fairlead-metrics-review" "ClusterRole/fairlead-metrics-reader" -}}
{{- /* This agent saves no token. */ -}}
{{- $skip = concat $skip (list "Role/fairlead-agent-token" "RoleBinding/fairlead-agent-token") -}}
{{ include "fairlead.files" (dict "root" . "glob" "config/rbac/tenant/*.yaml" "skip" $skip) }}
{{- $args := list "--tenant=local" "--hub-namespace=fairlead-local" }}
{{- if .Values.ingress.enabled }}
{{- $args = append $args "--ingress" }}
{{ include "fairlead.ingressObjects" . }}
{{- end }}
{{- with .Values.ingress.secretNamespaces }}{{ $args = append $args (printf "--secret-namespaces=%s" (join "," .)) }}{{ end }}
{{- if eq (include "fairlead.defaultController" .) "false" }}{{ $args = append $args "--default-controller=false" }}{{ end }}
{{ include "fairlead.files" (dict "root" . "glob" "config/agent/service.yaml" "skip" list) }}
{{ include "fairlead.workload" (dict "root" . "file" "config/agent/agent.yaml" "values" .Values.agent "args" $args "without" "--hub-kubeconfig=/etc/fairlead/hub/kubeconfig") }}
---
apiVersion: fairlead.dev/v1alpha1
kind: Tenant
metadata: {name: local}
spec:
  namespace: fairlead-local
  {{- if .Values.agent.mergeIngressNamespaces }}
  mergeIngressNamespaces: true
  {{- end }}
  {{- if .Values.agent.defaultCertificateForAllHosts }}
  defaultCertificateForAllHosts: true
  {{- end }}
  allowHubNodes: true
  targetType: {{ .Values.agent.targetType }}
  targetCIDRs: {{ toJson .Values.agent.targetCIDRs }}
  {{- with .Values.agent.externalEndpointNamespaces }}
  externalEndpointNamespaces: {{ toJson . }}
  {{- end }}
  {{- with .Values.agent.externalHostNamespaces }}
  externalHostNamespaces: {{ toJson . }}
  {{- end }}
  {{- with .Values.agent.quota }}
  quota: {{ toJson . }}
  {{- end }}
---
# The agent uses its Pod's own token. The manager deletes this namespace with the Tenant.
# The resource policy keeps an upgrade from deleting the namespace. In a List, it does not make
# "helm uninstall" report that the namespace was kept.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Namespace
  metadata:
    name: fairlead-local
    labels: {fairlead.dev/tenant: local}
    annotations: {fairlead.dev/created-by: helm, helm.sh/resource-policy: keep}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  # With this label, the manager revokes the binding before it deletes the Tenant's LoadBalancers.
  metadata: {name: fairlead-local-agent, namespace: fairlead-local, labels: {fairlead.dev/tenant: local}}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fairlead-agent}
  subjects: [{kind: ServiceAccount, name: fairlead-agent, namespace: fairlead-system}]
{{- end }}
