# Refuses deletions that would stop traffic. It prevents mistakes, and is not a security boundary.
# The finalizers keep the policy in effect after `kubectl delete -k config/default`, so that a second
# run cannot delete the CRDs. docs/guides/uninstall.md shows how to remove them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-deletion
  finalizers: [fairlead.dev/deletion-protection]
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [apiextensions.k8s.io]
      apiVersions: ["*"]
      operations: [DELETE]
      resources: [customresourcedefinitions]
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [DELETE]
      resources: [namespaces]
    - apiGroups: [fairlead.dev]
      apiVersions: ["*"]
      operations: [DELETE]
      resources: [addresses]
  matchConditions:
  - name: not-exempt
    expression: >-
      request.userInfo.username != 'system:serviceaccount:fairlead-system:fairlead-manager' && !has(oldObject.metadata.deletionTimestamp) &&
      !(has(oldObject.metadata.annotations) && 'fairlead.dev/allow-deletion' in oldObject.metadata.annotations &&
      oldObject.metadata.annotations['fairlead.dev/allow-deletion'] == 'true')
  variables:
  - name: resource
    expression: >-
      request.resource.resource
  validations:
  - expression: >-
      variables.resource != 'customresourcedefinitions' ||
      (oldObject.spec.group != 'fairlead.dev' && oldObject.metadata.name != 'loadbalancers.cluster.x-k8s.io')
    message: >-
      deleting this CRD deletes all of its objects, which can stop every load balancer. See docs/guides/uninstall.md.
      To delete it anyway, annotate it with fairlead.dev/allow-deletion=true
    reason: Forbidden
  - expression: >-
      variables.resource != 'namespaces' || !has(oldObject.metadata.labels) || !('fairlead.dev/tenant' in oldObject.metadata.labels)
    message: >-
      deleting this namespace stops the load balancers of the Tenant in its fairlead.dev/tenant label. Delete the Tenant instead.
      To delete the namespace anyway, annotate it with fairlead.dev/allow-deletion=true
    reason: Forbidden
  - expression: >-
      variables.resource != 'addresses' || oldObject.spec.phase == 'Moved' || !has(oldObject.spec.holders)
    message: >-
      proxies may still serve this Address, and deleting it lets another tenant take it. Delete the LoadBalancers in
      spec.holders instead, and wait for the manager to release the address.
      To delete the Address anyway, annotate it with fairlead.dev/allow-deletion=true
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-deletion
  finalizers: [fairlead.dev/deletion-protection]
spec:
  policyName: fairlead-deletion
  validationActions: [Deny]
