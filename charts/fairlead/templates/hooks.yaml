{{- /* The hooks' permissions exist only while the hooks run. */ -}}
{{- $annotations := dict "helm.sh/hook" "pre-upgrade,pre-delete" "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" | toJson -}}
apiVersion: v1
kind: ServiceAccount
metadata: {name: fairlead-hook, namespace: fairlead-system, annotations: {{ $annotations }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: fairlead-hook, annotations: {{ $annotations }}}
rules:
- {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
- {apiGroups: [""], resources: [services], verbs: [list, delete]} # the companions of the hub's own agent
- {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [get, create, patch]}
- {apiGroups: [fairlead.dev], resources: ["*"], verbs: [get, list, delete]}
- {apiGroups: [cluster.x-k8s.io], resources: [loadbalancers, clusterendpoints], verbs: [list]}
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
{{- /* Helm installs the files in crds/, but does not upgrade them. */}}
{{ include "fairlead.hook" (dict "root" . "name" "update-crds" "event" "pre-upgrade" "account" "fairlead-hook" "values" .Values.manager) }}
{{ include "fairlead.hook" (dict "root" . "name" "uninstall-hub" "event" "pre-delete" "account" "fairlead-hook" "values" .Values.manager) }}
