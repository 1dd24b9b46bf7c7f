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
    # Deleting a CRD deletes its objects without admission.
    - apiGroups: [apiextensions.k8s.io]
      apiVersions: ["*"]
      operations: [DELETE]
      resources: [customresourcedefinitions]
  matchConditions:
  - name: not-exempt
    expression: >-
      !(has(oldObject.metadata.annotations) && 'fairlead.dev/allow-deletion' in oldObject.metadata.annotations &&
      oldObject.metadata.annotations['fairlead.dev/allow-deletion'] == 'true')
  validations:
  # A request to delete a collection has no name, so resourceNames would miss it.
  - expression: >-
      request.resource.resource != 'customresourcedefinitions' ||
      oldObject.metadata.name != 'ingressclassparameters.ingress.fairlead.dev'
    message: >-
      deleting this CRD deletes all IngressClassParameters, which lifts their restrictions from all Ingresses of the class fairlead.
      To delete it anyway, annotate it with fairlead.dev/allow-deletion=true
    reason: Forbidden
  - expression: >-
      request.resource.resource != 'ingressclassparameters' || oldObject.metadata.name != 'fairlead'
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
