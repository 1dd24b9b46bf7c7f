# Additional permissions in a tenant cluster for `fairlead agent --ingress`.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-agent-ingress
rules:
- apiGroups: [networking.k8s.io]
  resources: [ingresses]
  verbs: [get, list, watch, patch]
- apiGroups: [networking.k8s.io]
  resources: [ingresses/status]
  verbs: [patch]
- apiGroups: [networking.k8s.io]
  resources: [ingressclasses]
  verbs: [list, watch]
- apiGroups: [ingress.fairlead.dev]
  resources: [ingressclassparameters]
  verbs: [get, list, watch]
- apiGroups: [ingress.fairlead.dev]
  resources: [ingressclassparameters/status]
  verbs: [patch]
# Keep named hosts out of the Service network.
- apiGroups: [networking.k8s.io]
  resources: [servicecidrs]
  verbs: [list]
- apiGroups: [gateway.networking.k8s.io]
  resources: [gatewayclasses, gateways, listenersets, httproutes, grpcroutes, tlsroutes, tcproutes, udproutes, backendtlspolicies, referencegrants]
  verbs: [list, watch]
- apiGroups: [gateway.networking.k8s.io]
  resources: [gatewayclasses/status, gateways/status, listenersets/status, httproutes/status, grpcroutes/status, tlsroutes/status, tcproutes/status, udproutes/status, backendtlspolicies/status]
  verbs: [update]
- apiGroups: [gateway.fairlead.dev]
  resources: [routepolicies]
  verbs: [list, watch]
- apiGroups: [gateway.fairlead.dev]
  resources: [routepolicies/status]
  verbs: [update]
# Find out which release of Gateway API is installed, and which fields it has.
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  resourceNames:
  - gatewayclasses.gateway.networking.k8s.io
  - gateways.gateway.networking.k8s.io
  - listenersets.gateway.networking.k8s.io
  - httproutes.gateway.networking.k8s.io
  - grpcroutes.gateway.networking.k8s.io
  - tlsroutes.gateway.networking.k8s.io
  - tcproutes.gateway.networking.k8s.io
  - udproutes.gateway.networking.k8s.io
  - backendtlspolicies.gateway.networking.k8s.io
  - referencegrants.gateway.networking.k8s.io
  verbs: [get]
# Warn of other implementations' access restrictions. The agent also works without these rules.
- apiGroups: [gateway.envoyproxy.io]
  resources: [securitypolicies, clienttrafficpolicies, backendtrafficpolicies, envoyextensionpolicies, envoypatchpolicies]
  verbs: [list]
- apiGroups: [security.istio.io]
  resources: [authorizationpolicies, requestauthentications]
  verbs: [list]
- apiGroups: [extensions.istio.io]
  resources: [trafficextensions, wasmplugins]
  verbs: [list]
- apiGroups: [networking.istio.io]
  resources: [envoyfilters]
  verbs: [list]
- apiGroups: [gateway.kgateway.dev]
  resources: [trafficpolicies]
  verbs: [list]
- apiGroups: [kuadrant.io]
  resources: [authpolicies, ratelimitpolicies]
  verbs: [list]
- apiGroups: [gateway.nginx.org]
  resources: [accesspolicies, clientsettingspolicies, ratelimitpolicies, snippetspolicies, wafpolicies]
  verbs: [list]
- apiGroups: [networking.gke.io]
  resources: [gcpbackendpolicies]
  verbs: [list]
# Gateways select Namespaces by label, and read CA certificates from ConfigMaps.
- apiGroups: [""]
  resources: [namespaces, configmaps]
  verbs: [list, watch]
# Read the headers in the ConfigMaps that Ingresses name. The agent does not cache the data of the others.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get]
# Manage companion Services for backends without a node port.
- apiGroups: [""]
  resources: [services]
  verbs: [create, delete]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-agent-ingress
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-agent-ingress
subjects:
- kind: ServiceAccount
  name: fairlead-agent
  namespace: fairlead-system
