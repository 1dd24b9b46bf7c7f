# The IngressClass fairlead also works without parameters, so deleting them would lift their restrictions.
# Any other class refuses all requests while its parameters are missing.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-class-parameters
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [ingress.fairlead.dev]
      apiVersions: ["*"]
      operations: [DELETE]
      resources: [ingressclassparameters]
  validations:
  # A request to delete a collection has no name, so resourceNames would miss it.
  - expression: >-
      oldObject.metadata.name != 'fairlead' ||
      (has(oldObject.metadata.annotations) && 'fairlead.dev/allow-deletion' in oldObject.metadata.annotations &&
      oldObject.metadata.annotations['fairlead.dev/allow-deletion'] == 'true')
    message: >-
      deleting these parameters lifts their restrictions from all Ingresses of the class fairlead.
      To delete them anyway, annotate them with fairlead.dev/allow-deletion=true
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-class-parameters
spec:
  policyName: fairlead-class-parameters
  validationActions: [Deny]
