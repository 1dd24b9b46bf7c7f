# RBAC cannot restrict a permission to labeled objects or to single fields, so these policies do.
#
# The manager can write only the built-in objects that belong to a Tenant or a LoadBalancer.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-manager-objects
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [namespaces, serviceaccounts, resourcequotas, services, configmaps]
    - apiGroups: [discovery.k8s.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [endpointslices]
    - apiGroups: [rbac.authorization.k8s.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [rolebindings]
  matchConditions:
  - name: by-the-manager
    expression: >-
      request.userInfo.username == 'system:serviceaccount:fairlead-system:fairlead-manager'
  variables:
  - name: resource
    expression: >-
      request.resource.resource
  - name: target
    expression: >-
      request.operation == 'CREATE' ? object : oldObject
  - name: labels
    expression: >-
      has(variables.target.metadata.labels) ? variables.target.metadata.labels : dyn({})
  - name: bindsKeys
    expression: >-
      variables.resource == 'rolebindings' && variables.target.metadata.name == 'fairlead-proxy-keys'
  validations:
  - expression: >-
      !variables.bindsKeys || request.operation == 'DELETE' ||
      (object.roleRef.kind == 'ClusterRole' && object.roleRef.name == 'fairlead-proxy-keys' && object.subjects.all(s,
      (s.kind == 'User' && s.name.startsWith('fairlead:proxy:')) ||
      (s.kind == 'ServiceAccount' && s.namespace == 'fairlead-proxies') ||
      (s.kind == 'ServiceAccount' && s.namespace == 'fairlead-hosts' && s.name == 'fairlead-proxy')))
    message: >-
      the manager can let only proxies read TLS keys
    reason: Forbidden
  - expression: >-
      variables.resource != 'namespaces' || ('fairlead.dev/tenant' in variables.labels &&
      has(variables.target.metadata.annotations) && 'fairlead.dev/created-by' in variables.target.metadata.annotations)
    message: >-
      the manager can write only namespaces that it created for a Tenant
    reason: Forbidden
  - expression: >-
      !(variables.resource in ['serviceaccounts', 'resourcequotas', 'rolebindings']) || variables.bindsKeys ||
      (has(namespaceObject.metadata.labels) && 'fairlead.dev/tenant' in namespaceObject.metadata.labels &&
      variables.target.metadata.name == (variables.resource == 'resourcequotas' ? 'fairlead' : 'fairlead-agent')) ||
      (variables.resource == 'rolebindings' && request.operation == 'DELETE' &&
      'fairlead.dev/tenant' in variables.labels && variables.target.roleRef.name == 'fairlead-agent')
    message: >-
      the manager can write only its own ServiceAccount, RoleBinding and ResourceQuota in a Tenant's namespace
    reason: Forbidden
  - expression: >-
      variables.resource != 'configmaps' || variables.target.metadata.name == 'fairlead-tenant'
    message: >-
      the manager can write only the ConfigMap fairlead-tenant
    reason: Forbidden
  - expression: >-
      variables.resource != 'rolebindings' || request.operation == 'DELETE' || variables.bindsKeys ||
      (object.roleRef.kind == 'ClusterRole' && object.roleRef.name == object.metadata.name &&
      object.subjects.all(s, s.kind == 'ServiceAccount' && s.name == 'fairlead-agent' && s.namespace == object.metadata.namespace))
    message: >-
      the manager can bind only an agent's roles to its ServiceAccount
    reason: Forbidden
  - expression: >-
      !(variables.resource in ['services', 'endpointslices']) || 'fairlead.dev/loadbalancer-name' in variables.labels ||
      ('fairlead.dev/external-load-balancer' in variables.labels && request.namespace == 'fairlead-system') ||
      (has(variables.target.metadata.ownerReferences) && variables.target.metadata.ownerReferences.exists(o, o.kind == 'LoadBalancer'))
    message: >-
      the manager can write only the Services and EndpointSlices of LoadBalancers
    reason: Forbidden
  # The dry run that finds the Service network ends before this policy. Only the optional roles can delete Services.
  - expression: >-
      variables.resource != 'services' || request.operation != 'CREATE' ||
      authorizer.group('').resource('services').namespace(request.namespace).check('delete').allowed()
    message: >-
      the manager can create Services only with the permissions service-backend, contour or external-load-balancer
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-manager-objects
spec:
  policyName: fairlead-manager-objects
  validationActions: [Deny]
---
# The manager can change only its own fields of Nodes and Cluster API objects.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-manager-fields
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [nodes]
    - apiGroups: [cluster.x-k8s.io]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [clusters, machines]
    - apiGroups: [infrastructure.cluster.x-k8s.io]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [awsclusters, azureclusters, hetznerclusters, metal3clusters, openstackclusters, proxmoxclusters]
  matchConditions:
  - name: by-the-manager
    expression: >-
      request.userInfo.username == 'system:serviceaccount:fairlead-system:fairlead-manager'
  variables:
  - name: isTarget
    expression: >-
      request.resource.resource in ['nodes', 'machines']
  - name: spec
    expression: >-
      has(object.spec) ? object.spec : dyn({})
  - name: oldSpec
    expression: >-
      has(oldObject.spec) ? oldObject.spec : dyn({})
  - name: labels
    expression: >-
      has(object.metadata.labels) ? object.metadata.labels : dyn({})
  - name: ownLabels
    expression: >-
      request.resource.resource == 'nodes' ?
      ['loadbalancer.cluster.x-k8s.io/name', 'fairlead.dev/proxy'] : ['loadbalancer.cluster.x-k8s.io/name']
  - name: oldLabels
    expression: >-
      has(oldObject.metadata.labels) ? oldObject.metadata.labels : dyn({})
  - name: annotations
    expression: >-
      has(object.metadata.annotations) ? object.metadata.annotations : dyn({})
  - name: oldAnnotations
    expression: >-
      has(oldObject.metadata.annotations) ? oldObject.metadata.annotations : dyn({})
  - name: changedAnnotations
    expression: >-
      variables.annotations.filter(k, !(k in variables.oldAnnotations) || variables.oldAnnotations[k] != variables.annotations[k]) +
      variables.oldAnnotations.filter(k, !(k in variables.annotations))
  validations:
  - expression: >-
      variables.isTarget ? variables.spec == variables.oldSpec :
      variables.spec.all(k, k == 'controlPlaneEndpoint' || (k in variables.oldSpec && variables.oldSpec[k] == variables.spec[k])) &&
      variables.oldSpec.all(k, k == 'controlPlaneEndpoint' || k in variables.spec)
    message: >-
      the manager cannot change the spec, except for spec.controlPlaneEndpoint;
      if a mutating webhook made the change, see docs/reference/rbac.md
    reason: Forbidden
  - expression: >-
      variables.labels.all(k, k in variables.ownLabels || (k in variables.oldLabels && variables.oldLabels[k] == variables.labels[k])) &&
      variables.oldLabels.all(k, k in variables.ownLabels || k in variables.labels)
    message: >-
      the manager can change only the label loadbalancer.cluster.x-k8s.io/name, and fairlead.dev/proxy on Nodes;
      if a mutating webhook made the change, see docs/reference/rbac.md
    reason: Forbidden
  - expression: >-
      variables.changedAnnotations.all(k, variables.isTarget && (
      k in ['loadbalancer.cluster.x-k8s.io/name', 'loadbalancer.cluster.x-k8s.io/status'] ||
      k.startsWith('desired-state.fairlead.dev/') || k.startsWith('observed-state.fairlead.dev/') ||
      k.startsWith('pre-drain.delete.hook.machine.cluster.x-k8s.io/lb-') ||
      k.startsWith('pre-terminate.delete.hook.machine.cluster.x-k8s.io/lb-')))
    message: >-
      the manager can change only its own annotations on Nodes and Machines;
      if a mutating webhook made the change, see docs/reference/rbac.md
    reason: Forbidden
  - expression: >-
      (has(object.metadata.finalizers) ? has(oldObject.metadata.finalizers) && object.metadata.finalizers == oldObject.metadata.finalizers : !has(oldObject.metadata.finalizers)) &&
      (has(object.metadata.ownerReferences) ? has(oldObject.metadata.ownerReferences) && object.metadata.ownerReferences == oldObject.metadata.ownerReferences : !has(oldObject.metadata.ownerReferences))
    message: >-
      the manager cannot change finalizers or owner references;
      if a mutating webhook made the change, see docs/reference/rbac.md
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-manager-fields
spec:
  policyName: fairlead-manager-fields
  # A policy cannot tell the changes of a mutating webhook from the manager's, so a namespace can opt
  # out. The manager cannot label existing namespaces.
  matchResources:
    namespaceSelector:
      matchExpressions:
      - {key: fairlead.dev/manager-field-policy, operator: NotIn, values: [disabled]}
  validationActions: [Deny]
---
# ../auto-join lets the manager request tokens for every ServiceAccount named fairlead-agent, including that
# of the hub's own agent. The manager cannot annotate a namespace that already exists.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-manager-tokens
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [serviceaccounts/token]
  matchConditions:
  - name: by-the-manager
    expression: >-
      request.userInfo.username == 'system:serviceaccount:fairlead-system:fairlead-manager'
  # These ServiceAccounts have no permissions, and their own policies.
  - name: not-for-traffic
    expression: >-
      request.namespace != 'fairlead-system' || !(request.name in ['fairlead-manager-traffic', 'fairlead-agent-traffic'])
  validations:
  - expression: >-
      request.name == 'fairlead-agent' && has(namespaceObject.metadata.annotations) &&
      'fairlead.dev/origin' in namespaceObject.metadata.annotations &&
      namespaceObject.metadata.annotations['fairlead.dev/origin'].startsWith('Cluster/')
    message: >-
      the manager can request tokens only for automatically joined Tenants: if this is one, copy its annotation
      fairlead.dev/origin to its namespace
    reason: Forbidden
  # The API server can extend a token that is bound to a Pod to one year.
  - expression: >-
      object.spec.expirationSeconds <= 3600 && (!has(object.spec.boundObjectRef) || object.spec.boundObjectRef == null)
    message: >-
      the manager can request only unbound tokens for at most one hour
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-manager-tokens
spec:
  policyName: fairlead-manager-tokens
  validationActions: [Deny]
