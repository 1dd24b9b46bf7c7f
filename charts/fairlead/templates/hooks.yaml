{{- define "fairlead.checkHubRules" -}}
- apiGroups: [fairlead.dev]
  resources: [addresspools, dnszones, loadbalancerclasses, multiclusterservices, proxypools, tenants]
  verbs: [list]
{{- if .Values.agent.enabled }}
{{ include "fairlead.agentCheckRules" . }}
{{- end }}
{{- end -}}

{{- define "fairlead.updateCRDsRules" -}}
{{ include "fairlead.checkHubRules" . }}
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  verbs: [get, create, patch]
  resourceNames:
{{- $files := .Files.Glob "crds/*.yaml" }}
{{- if not $files }}{{ fail "the chart has no CRDs in crds/, so its hook could change all CRDs" }}{{ end }}
{{- range $path, $_ := $files }}
{{- /* The files are named GROUP_PLURAL.yaml. */}}
{{- $parts := base $path | trimSuffix ".yaml" | splitList "_" }}
  - {{ last $parts }}.{{ first $parts }}
{{- end }}
# The hook looks for fields that the CRDs would remove from these.
- {apiGroups: [cluster.x-k8s.io], resources: [loadbalancers], verbs: [list]}
- {apiGroups: [fairlead.dev], resources: [routes], verbs: [list]}
{{- end -}}

{{- define "fairlead.removeProxiesRules" -}}
- {apiGroups: [apps], resources: [daemonsets], resourceNames: [fairlead-proxy], verbs: [get, delete]}
- {apiGroups: [fairlead.dev], resources: [proxies], verbs: [list]}
{{- end -}}

{{- define "fairlead.disableProxiesRules" -}}
{{ include "fairlead.removeProxiesRules" . }}
# The hook ends the deletion protection of this namespace, and deletes it.
- {apiGroups: [""], resources: [namespaces], resourceNames: [fairlead-hosts], verbs: [patch, delete]}
{{- end -}}

{{- define "fairlead.uninstallHubRules" -}}
{{ include "fairlead.removeProxiesRules" . }}
{{- if .Values.agent.enabled }}
{{ include "fairlead.agentRemovalRules" . }}
{{- end }}
# The Services of external load balancers can remain from an earlier revision.
- {apiGroups: [""], resources: [services], verbs: [list, delete]}
- {apiGroups: [fairlead.dev], resources: [addresspools, loadbalancerclasses, proxies, tenants], verbs: [get, list, delete]}
- {apiGroups: [fairlead.dev], resources: [routecertificates, routes, targetgroups], verbs: [list, delete]}
- {apiGroups: [fairlead.dev], resources: [tenants], verbs: [patch]}
- {apiGroups: [fairlead.dev], resources: [dnsrecords, dnszones], verbs: [list]}
- {apiGroups: [cluster.x-k8s.io], resources: [loadbalancers], verbs: [list]}
- {apiGroups: [cluster.x-k8s.io], resources: [loadbalancers], resourceNames: [ingress], verbs: [get, delete]}
- apiGroups: [admissionregistration.k8s.io]
  resources: [validatingadmissionpolicies, validatingadmissionpolicybindings]
  resourceNames: [fairlead-deletion]
  verbs: [patch, delete]
# A dry run shows when that policy has ended.
- {apiGroups: [""], resources: [namespaces], resourceNames: [fairlead-proxies], verbs: [delete]}
{{- end -}}

{{- if include "fairlead.isRelease" . -}}
{{- $args := ternary (list "--with-agent") list .Values.agent.enabled -}}

{{- /* A rollback runs the hooks of the revision that it restores, and so the old version. */}}
{{ include "fairlead.hook" (dict "root" . "values" .Values.manager "args" $args
  "name" "check-hub" "event" "pre-rollback" "rules" (include "fairlead.checkHubRules" .)) }}

{{- /* Helm installs the files in crds/, but does not upgrade them. */}}
{{ include "fairlead.hook" (dict "root" . "values" .Values.manager "args" $args
  "name" "update-crds" "event" "pre-upgrade" "rules" (include "fairlead.updateCRDsRules" .)) }}

{{- /*
Helm would delete the proxies' permissions before they have cleaned up their nodes. This step stops the traffic,
so it comes after update-crds, which can refuse the upgrade.
*/}}
{{- $proxies := lookup "v1" "Namespace" "" "fairlead-hosts" }}
{{- if and (not .Values.proxy.enabled) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $proxies) .Release.Name) }}
{{ include "fairlead.hook" (dict "root" . "values" .Values.manager "args" $args
  "name" "remove-proxies" "event" "pre-upgrade" "step" 1 "rules" (include "fairlead.disableProxiesRules" .)) }}
{{- end }}

{{- /* The deletion policy would refuse to remove Envoy only after Helm has changed everything else. */}}
{{- $envoy := dig "metadata" "annotations" dict (lookup "apps/v1" "DaemonSet" "fairlead-hosts" "fairlead-envoy") }}
{{- $isProtected := and (eq (get $envoy "meta.helm.sh/release-name") .Release.Name) (ne (get $envoy "fairlead.dev/allow-deletion") "true") }}
{{- if and .Values.proxy.enabled (not .Values.envoy.enabled) $isProtected }}
{{- fail "envoy.enabled=false stops Gateways and most Ingresses; to confirm, run: kubectl -n fairlead-hosts annotate daemonset fairlead-envoy fairlead.dev/allow-deletion=true" }}
{{- end }}

{{ include "fairlead.hook" (dict "root" . "values" .Values.manager "args" $args
  "name" "uninstall-hub" "event" "pre-delete" "rules" (include "fairlead.uninstallHubRules" .)) }}
{{- end }}
