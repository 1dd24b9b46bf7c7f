# Additional manager permissions for classes with spec.contour.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-contour
rules:
- apiGroups: [projectcontour.io]
  resources: [httpproxies]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [services]
  verbs: [create, patch, delete]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [create, patch, delete]
# Copy the tenants' certificates to Secrets.
- apiGroups: [fairlead.dev]
  resources: [routecertificates]
  verbs: [list, watch]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-contour
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-contour
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
---
# The response to a patch contains the whole Secret, so the manager must not patch other Secrets.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-contour
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: ["", projectcontour.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [secrets, httpproxies]
  matchConditions:
  - name: by-the-manager
    expression: >-
      request.userInfo.username == 'system:serviceaccount:fairlead-system:fairlead-manager'
  variables:
  - name: target
    expression: >-
      request.operation == 'CREATE' ? object : oldObject
  validations:
  - expression: >-
      has(variables.target.metadata.labels) && 'fairlead.dev/contour' in variables.target.metadata.labels &&
      (request.resource.resource != 'secrets' || dyn(variables.target).type == 'kubernetes.io/tls')
    message: >-
      the manager can write only the HTTPProxies and TLS Secrets of Routes
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-contour
spec:
  policyName: fairlead-contour
  validationActions: [Deny]
