{{- $permissions := .Values.permissions -}}
{{- $args := list -}}
{{- with .Values.autoJoin.server -}}
{{- $permissions = concat $permissions (list "cluster-api" "auto-join") | uniq -}}
{{- $args = list (print "--auto-join-server=" .) -}}
{{- with $.Values.autoJoin.namespaces }}{{ $args = append $args (print "--auto-join-namespaces=" (join "," .)) }}{{ end -}}
{{- with $.Values.autoJoin.networks }}{{ $args = append $args (print "--auto-join-networks=" (join "," .)) }}{{ end -}}
{{- end -}}
{{- if (.Values.externalLoadBalancer).enabled -}}
{{- $permissions = append $permissions "external-load-balancer" | uniq -}}
{{- end -}}
{{- if .Values.proxy.enabled -}}
{{- $permissions = append $permissions "proxy-placement" -}}
{{- $args = append $args "--daemonset=fairlead-proxy" -}}
{{- if hasKey .Values.proxy "maxNodes" }}{{ $args = append $args (printf "--max-proxy-nodes=%d" (int .Values.proxy.maxNodes)) }}{{ end -}}
{{- end -}}
{{- with .Values.controlPlaneSourceRanges }}{{ $args = append $args (print "--control-plane-source-ranges=" (join "," .)) }}{{ end -}}
{{- with (.Values.tunnel).aliasRange }}{{ $args = append $args (print "--tunnel-alias-range=" .) }}{{ end -}}
{{- $skip := list -}}
{{- if not (.Capabilities.APIVersions.Has "flowcontrol.apiserver.k8s.io/v1") }}{{ $skip = list "FlowSchema" "PriorityLevelConfiguration" }}{{ end -}}
{{- range prepend $permissions "hub" -}}
{{ include "fairlead.files" (dict "root" $ "glob" (printf "config/rbac/%s/*.yaml" .) "skip" $skip) }}
{{- end }}
{{- $skip = list "Deployment" }}
{{- if le (int .Values.manager.replicas) 1 }}{{ $skip = append $skip "PodDisruptionBudget" }}{{ end }}
{{ include "fairlead.files" (dict "root" . "glob" "config/manager/*.yaml" "skip" $skip) }}
{{ include "fairlead.workload" (dict "root" . "file" "config/manager/manager.yaml" "values" .Values.manager "args" $args) }}
{{- range .Values.autoJoin.namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: fairlead-auto-join, namespace: {{ quote . }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fairlead-kubeconfig-reader}
subjects: [{kind: ServiceAccount, name: fairlead-manager, namespace: fairlead-system}]
{{- end }}
{{- range .Values.addresses }}
{{- $ip := `((25[0-5]|2[0-4]\d|1?\d?\d)(\.(25[0-5]|2[0-4]\d|1?\d?\d)){3}|[[:xdigit:]]*:[[:xdigit:]:]+)` }}
{{- /* The manager reports the remaining mistakes, such as a reversed IPv6 range, on the AddressPool. */}}
{{- $ends := splitList "-" (regexReplaceAll `\b0*(\d{3})\b` (regexReplaceAll `\d+` . "00${0}") "${1}") }}
{{- $reversed := and (contains "." .) (gt (first $ends) (last $ends)) }}
{{- if or $reversed (not (regexMatch (printf `^%s(/\d{1,3}|-%s)?$` $ip $ip) .)) }}
{{- fail (printf "invalid address range %q; use a CIDR such as 192.0.2.0/28, or an ascending range such as 192.0.2.10-192.0.2.20" .) }}
{{- end }}
{{- end }}
{{- with .Values.addresses }}
---
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: public}
spec:
  ranges: {{ toJson . }}
  requestable: true
  {{- with int $.Values.addressesPerTenant | default (include "fairlead.addressesPerTenant" . | int) }}
  maxPerTenant: {{ . }}
  {{- end }}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: edge
  annotations: {fairlead.dev/is-default-class: "true"}
spec: {proxy: {pool: edge}, addressPools: [public{{ range $.Values.extraAddressPools }}, {{ quote . }}{{ end }}]}
{{- end }}
