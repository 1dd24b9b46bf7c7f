# Refuses deletions that would stop traffic. It prevents mistakes, and is not a security boundary.
# The finalizers keep the policy in effect after `kubectl delete -k config/default`, so that a second
# run cannot delete the CRDs. "fairlead hook uninstall-hub" removes the policy.
# Argo CD must not delete it, because a deletion cannot be undone.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-deletion
  annotations: {argocd.argoproj.io/sync-options: Delete=false}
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
      resources: [namespaces, serviceaccounts]
    - apiGroups: [apps]
      apiVersions: ["*"]
      operations: [DELETE]
      resources: [daemonsets]
    - apiGroups: [cluster.x-k8s.io]
      apiVersions: ["*"]
      operations: [DELETE]
      resources: [loadbalancers]
    - apiGroups: [fairlead.dev]
      apiVersions: ["*"]
      operations: [DELETE]
      resources: [addresses, addresspools, loadbalancerclasses, proxypools, tenants]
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
  - name: name
    expression: >-
      oldObject.metadata.name
  # Only the rules for namespaced kinds can use this.
  - name: leavesWithNamespace
    expression: >-
      has(namespaceObject.metadata.deletionTimestamp) ||
      (has(namespaceObject.metadata.annotations) && 'fairlead.dev/allow-deletion' in namespaceObject.metadata.annotations &&
      namespaceObject.metadata.annotations['fairlead.dev/allow-deletion'] == 'true')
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
      variables.resource != 'namespaces' || !(variables.name in ['fairlead-system', 'fairlead-hosts', 'fairlead-proxies'])
    message: >-
      Fairlead needs this namespace to serve its load balancers. To remove Fairlead, see docs/guides/uninstall.md.
      To delete the namespace anyway, annotate it with fairlead.dev/allow-deletion=true
    reason: Forbidden
  # This namespace holds only the proxies, of any pool. Their tokens would not work with a recreated ServiceAccount.
  - expression: >-
      !(variables.resource in ['daemonsets', 'serviceaccounts']) || request.namespace != 'fairlead-hosts' ||
      (variables.resource == 'serviceaccounts' && variables.name == 'default') || variables.leavesWithNamespace
    message: >-
      the proxies need this object to serve their load balancers. To remove Fairlead, see docs/guides/uninstall.md.
      To delete the object anyway, annotate it with fairlead.dev/allow-deletion=true
    reason: Forbidden
  # The Routes of all tenants can attach to the HTTP ports of this namespace. An owner has its own life cycle.
  - expression: >-
      variables.resource != 'loadbalancers' || request.namespace != 'fairlead-system' || has(oldObject.metadata.ownerReferences) ||
      !has(oldObject.spec.ports) || !oldObject.spec.ports.exists(p, has(p.mode) && p.mode in ['HTTP', 'HTTPS']) ||
      variables.leavesWithNamespace
    message: >-
      this LoadBalancer has the address of the tenants' Ingresses. To remove Fairlead, see docs/guides/uninstall.md.
      To delete the LoadBalancer anyway, annotate it with fairlead.dev/allow-deletion=true
    reason: Forbidden
  # Proxies that cannot reach the hub count too, because they would apply the deletion later.
  - expression: >-
      variables.resource != 'proxypools' || !has(oldObject.status) || !has(oldObject.status.proxies) || oldObject.status.proxies == 0
    message: >-
      this ProxyPool has proxies, which would withdraw their BGP routes and forget its interfaces. Edit its spec instead, or remove the proxies first.
      To delete the pool anyway, annotate it with fairlead.dev/allow-deletion=true
    reason: Forbidden
  # The finalizers of the next three kinds keep the traffic, but leave the object terminating for good.
  - expression: >-
      variables.resource != 'addresspools' || !has(oldObject.status) || !has(oldObject.status.allocated) || oldObject.status.allocated == 0
    message: >-
      this AddressPool has allocated addresses. List them with kubectl get addresses, delete their Services, Ingresses, Gateways or
      LoadBalancers, and try again when their connections have drained.
      To delete the pool anyway, annotate it with fairlead.dev/allow-deletion=true
    reason: Forbidden
  - expression: >-
      variables.resource != 'loadbalancerclasses' || !has(oldObject.status) || !has(oldObject.status.inUse) || !oldObject.status.inUse
    message: >-
      LoadBalancers or Routes use this class. Delete or move their Services, Ingresses and Gateways, and try again.
      To delete the class anyway, annotate it with fairlead.dev/allow-deletion=true
    reason: Forbidden
  # A suspended Tenant serves no traffic.
  - expression: >-
      variables.resource != 'tenants' || !has(oldObject.status) || !has(oldObject.status.inUse) || !oldObject.status.inUse ||
      (has(oldObject.spec) && has(oldObject.spec.suspend) && oldObject.spec.suspend)
    message: >-
      this Tenant has LoadBalancers or Routes. Remove it with kubectl fairlead leave, which lists them.
      To delete the Tenant anyway, annotate it with fairlead.dev/allow-deletion=true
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
  annotations: {argocd.argoproj.io/sync-options: Delete=false}
  finalizers: [fairlead.dev/deletion-protection]
spec:
  policyName: fairlead-deletion
  validationActions: [Deny]
