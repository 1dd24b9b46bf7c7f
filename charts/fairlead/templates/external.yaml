{{- if (.Values.externalLoadBalancer).enabled -}}
{{- $values := .Values.externalLoadBalancer -}}
{{- if .Values.addresses }}{{ fail "set either addresses or externalLoadBalancer.enabled" }}{{ end -}}
{{- if and $values.proxyProtocol .Values.proxy.enabled (not .Values.envoy.enabled) -}}
{{- fail "externalLoadBalancer.proxyProtocol needs envoy.enabled=true" -}}
{{- end -}}
{{- $settings := dict -}}
{{- range $key, $value := omit $values "enabled" "shared" "dedicated" -}}
{{- if $value }}{{ $_ := set $settings $key $value }}{{ end -}}
{{- end -}}
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: shared}
spec:
  ranges: [198.19.0.1/32]
  granularity: Port
  reservedPorts: [80, 443]
  maxPerTenant: {{ int $values.shared.portsPerTenant }}
  externalLoadBalancer: {{ toJson (omit $settings "proxyProtocol") }}
---
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: dedicated}
spec:
  ranges: [198.19.1.1-198.19.1.{{ int $values.dedicated.max }}]
  maxPerTenant: {{ int $values.dedicated.maxPerTenant }}
  externalLoadBalancer: {{ toJson $settings }}
{{- if $values.proxyProtocol }}
---
# A load balancer sends the header on all its ports, so Services cannot share this one.
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: ingress}
spec:
  # Only one address is used. Without the other, status and alerts would report a full pool.
  ranges: [198.19.0.2-198.19.0.3]
  allowedConsumers:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: fairlead-system}}
  externalLoadBalancer: {{ toJson $settings }}
{{- end }}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: edge
  annotations: {fairlead.dev/is-default-class: "true"}
spec:
  proxy: {pool: edge}
  addressPools: [shared, dedicated{{ if $values.proxyProtocol }}, ingress{{ end }}{{ range $.Values.extraAddressPools }}, {{ quote . }}{{ end }}]
  ingress: {sharedLoadBalancer: ingress}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: dedicated}
spec: {proxy: {pool: edge}, addressPools: [dedicated]}
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  name: ingress
  namespace: fairlead-system
  # With this annotation, the uninstall hook deletes the LoadBalancer instead of refusing.
  annotations: {fairlead.dev/created-by: helm}
spec:
  className: edge
  addressPools: [{{ if $values.proxyProtocol }}ingress{{ else }}shared{{ end }}]
  ports:
  - {name: http, port: 80, mode: HTTP}
  - {name: https, port: 443, mode: HTTPS}
{{- end }}
