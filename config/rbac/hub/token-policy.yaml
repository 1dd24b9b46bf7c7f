# Agents and proxies request their own tokens, and RBAC cannot limit a token's lifetime.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-tokens
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [serviceaccounts/token]
  matchConditions:
  - name: for-an-agent-or-a-proxy
    expression: >-
      request.name == 'fairlead-agent' || request.namespace == 'fairlead-proxies'
  validations:
  - expression: >-
      object.spec.expirationSeconds <= 2592000
    message: >-
      the token of an agent or a proxy can be valid for at most 720h: lower spec.expirationSeconds or --token-lifetime
    reason: Forbidden
  # The API server can extend a token that is bound to a Pod to one year.
  - expression: >-
      !has(object.spec.boundObjectRef) ||
      request.userInfo.username != 'system:serviceaccount:' + request.namespace + ':' + request.name
    message: >-
      an agent or a proxy cannot bind its own token to an object: remove spec.boundObjectRef
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-tokens
spec:
  policyName: fairlead-tokens
  validationActions: [Deny]
