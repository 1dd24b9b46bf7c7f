# RBAC cannot restrict a permission to labeled objects or to single fields, so these policies do. They
# also cover the permissions in ../ingress and ../tunnel, and must work on Kubernetes 1.30.
#
# The agent can create and delete only its own objects. They cannot give it another identity, or the
# traffic for another address.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-agent-objects
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [services, services/status, configmaps]
    - apiGroups: [discovery.k8s.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [endpointslices]
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [secrets]
      resourceNames: [fairlead-hub-token, fairlead-connector]
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [serviceaccounts/token]
      resourceNames: [fairlead-agent]
    - apiGroups: [coordination.k8s.io]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [leases]
  matchConditions:
  - name: by-the-agent
    expression: >-
      request.userInfo.username == 'system:serviceaccount:fairlead-system:fairlead-agent'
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
  # The name of the Service, or of an EndpointSlice's Service.
  - name: service
    expression: >-
      variables.resource == 'services' ? string(variables.target.metadata.name) :
      ('kubernetes.io/service-name' in variables.labels ? string(variables.labels['kubernetes.io/service-name']) : '')
  - name: isProbe
    expression: >-
      request.namespace == 'fairlead-system' && variables.service == 'fairlead-direct-probe'
  # A companion's name ends with its purpose, unless that is truncated, and a hash. The common word
  # "controller" looks like such a hash.
  - name: hasCompanionName
    expression: >-
      variables.service.matches('(-ingress|-gateway|-shared|.{45})-[a-z2-7]{10}$') && !variables.service.endsWith('-controller')
  - name: hasCompanionLabel
    expression: >-
      'fairlead.dev/ingress-backend' in variables.labels
  # The agent's --class-prefix. The charts replace this line.
  - {name: classPrefix, expression: "'fairlead.dev'"}
  validations:
  # Kubernetes fills a Secret of the type service-account-token with the token of any ServiceAccount.
  - expression: >-
      variables.resource != 'secrets' || !has(object.type) || object.type == 'Opaque'
    message: >-
      the agent can write only a Secret of the type Opaque
    reason: Forbidden
  - expression: >-
      variables.resource != 'configmaps' || variables.target.metadata.name.matches('^fairlead-aliases-[0-9]{1,3}$')
    message: >-
      the agent can write only the ConfigMaps of its alias table
    reason: Forbidden
  # In a hub, the role for the Tenant's namespace would give this agent a token that outlives its Pod.
  - expression: >-
      variables.resource != 'serviceaccounts'
    message: >-
      in its own cluster, the agent can use only the token of its Pod
    reason: Forbidden
  # In a hub, this namespace also has the Leases of the manager and the proxies.
  - expression: >-
      variables.resource != 'leases' || request.namespace != 'fairlead-system' || object.metadata.name == 'fairlead-agent'
    message: >-
      the agent can create only its own Lease
    reason: Forbidden
  - expression: >-
      variables.resource != 'services' || request.operation != 'CREATE' ||
      (variables.hasCompanionName && variables.hasCompanionLabel && object.spec.type == 'NodePort') ||
      (variables.isProbe && has(object.spec.loadBalancerClass) && object.spec.loadBalancerClass == 'probe.fairlead.dev/none')
    message: >-
      the agent can create only companion Services and its probe Service
    reason: Forbidden
  - expression: >-
      variables.resource != 'services' || request.operation != 'DELETE' || variables.hasCompanionLabel || variables.isProbe
    message: >-
      the agent can delete only companion Services and its probe Service
    reason: Forbidden
  - expression: >-
      variables.resource != 'services' || request.operation != 'UPDATE' || object.spec.type == oldObject.spec.type ||
      (variables.hasCompanionLabel && object.spec.type == 'NodePort')
    message: >-
      the agent cannot change spec.type, except to restore a companion Service
    reason: Forbidden
  # kube-proxy sends the cluster's traffic for external IPs and for published addresses to the Service.
  - expression: >-
      variables.resource != 'services' || request.operation == 'DELETE' || !has(object.spec.externalIPs) ||
      (request.operation == 'UPDATE' && has(oldObject.spec.externalIPs) && object.spec.externalIPs == oldObject.spec.externalIPs)
    message: >-
      the agent cannot set spec.externalIPs
    reason: Forbidden
  - expression: >-
      variables.resource != 'services' || request.operation != 'UPDATE' || !variables.isProbe ||
      !has(object.status) || !has(object.status.loadBalancer) || !has(object.status.loadBalancer.ingress) ||
      object.status.loadBalancer.ingress.all(i, has(i.ip) && i.ip in ['192.0.0.8', '100:0:0:1::8'])
    message: >-
      the agent can publish only the probe addresses in its probe Service
    reason: Forbidden
  # Removals are allowed, so that the agent can release its Services after a change of --class-prefix.
  - expression: >-
      variables.resource != 'services' || request.operation != 'UPDATE' || variables.isProbe ||
      !has(object.spec.loadBalancerClass) || object.spec.loadBalancerClass.startsWith(variables.classPrefix + '/') ||
      !has(object.status) || !has(object.status.loadBalancer) || !has(object.status.loadBalancer.ingress) ||
      object.status.loadBalancer.ingress.all(i, has(oldObject.status) && has(oldObject.status.loadBalancer) &&
      has(oldObject.status.loadBalancer.ingress) && i in oldObject.status.loadBalancer.ingress)
    message: >-
      the agent cannot publish an address in a Service of another loadBalancerClass;
      if you changed --class-prefix, see docs/reference/rbac.md
    reason: Forbidden
  - expression: >-
      variables.resource != 'endpointslices' || ((variables.hasCompanionName || variables.isProbe) &&
      (request.operation != 'UPDATE' || (has(object.metadata.labels) && 'kubernetes.io/service-name' in object.metadata.labels &&
      object.metadata.labels['kubernetes.io/service-name'] == variables.service)))
    message: >-
      the agent can write only the EndpointSlices of companion Services and of its probe Service
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-agent-objects
spec:
  policyName: fairlead-agent-objects
  validationActions: [Deny]
---
# The agent can change only its own fields of the users' Services and Ingresses, whose status subresources
# also accept metadata. It can write only the data of its Secret, because Helm and other tools act on the
# labels and annotations of Secrets. For the same reason, its own Services and EndpointSlices get only known ones.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-agent-fields
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [services, services/status, configmaps]
    - apiGroups: [discovery.k8s.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [endpointslices]
    - apiGroups: [networking.k8s.io]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [ingresses, ingresses/status]
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [secrets]
      resourceNames: [fairlead-hub-token, fairlead-connector]
  matchConditions:
  - name: by-the-agent
    expression: >-
      request.userInfo.username == 'system:serviceaccount:fairlead-system:fairlead-agent'
  variables:
  - name: old
    expression: >-
      request.operation == 'CREATE' ? dyn({}) : oldObject.metadata
  - name: labels
    expression: >-
      has(object.metadata.labels) ? object.metadata.labels : dyn({})
  - name: oldLabels
    expression: >-
      has(variables.old.labels) ? variables.old.labels : dyn({})
  # The policy above decides which EndpointSlices and ConfigMaps the agent can write, and which Services it can create.
  - name: isOwn
    expression: >-
      request.resource.resource in ['endpointslices', 'configmaps'] || (request.resource.resource == 'services' &&
      (request.operation == 'CREATE' || 'fairlead.dev/ingress-backend' in variables.oldLabels))
  - name: ownLabels
    expression: >-
      request.resource.resource == 'configmaps' ? ['fairlead.dev/tunnel-aliases'] :
      ['fairlead.dev/ingress-backend', 'kubernetes.io/service-name', 'endpointslice.kubernetes.io/managed-by']
  - name: annotations
    expression: >-
      has(object.metadata.annotations) ? object.metadata.annotations : dyn({})
  - name: oldAnnotations
    expression: >-
      has(variables.old.annotations) ? variables.old.annotations : dyn({})
  - name: ownAnnotations
    expression: >-
      ['fairlead.dev/loadbalancer', 'fairlead.dev/adopted-addresses',
      'fairlead.dev/published-addresses', 'fairlead.dev/direct-addresses']
  - name: probeAnnotations
    expression: >-
      ['kubernetes.io/description', 'fairlead.dev/expose-loadbalancer',
      'external-dns.kubernetes.io/controller', 'external-dns.alpha.kubernetes.io/controller']
  - name: finalizers
    expression: >-
      has(object.metadata.finalizers) ? object.metadata.finalizers : dyn([])
  - name: oldFinalizers
    expression: >-
      has(variables.old.finalizers) ? variables.old.finalizers : dyn([])
  - name: ownFinalizers
    expression: >-
      ['fairlead.dev/ingress', 'fairlead.dev/loadbalancer', 'service.kubernetes.io/load-balancer-cleanup']
  validations:
  - expression: >-
      variables.isOwn || request.resource.resource == 'secrets' || object.spec == oldObject.spec
    message: >-
      the agent cannot change the spec;
      if a mutating webhook made the change, see docs/reference/rbac.md
    reason: Forbidden
  - expression: >-
      variables.labels.all(k, (variables.isOwn && k in variables.ownLabels) ||
      (k in variables.oldLabels && variables.oldLabels[k] == variables.labels[k])) &&
      (variables.isOwn || variables.oldLabels.all(k, k in variables.labels))
    message: >-
      the agent can change only its own labels on its own objects;
      if a mutating webhook made the change, see docs/reference/rbac.md
    reason: Forbidden
  - expression: >-
      variables.isOwn || (has(object.metadata.ownerReferences) ?
      has(variables.old.ownerReferences) && object.metadata.ownerReferences == variables.old.ownerReferences :
      !has(variables.old.ownerReferences))
    message: >-
      the agent cannot change owner references;
      if a mutating webhook made the change, see docs/reference/rbac.md
    reason: Forbidden
  - expression: >-
      variables.annotations.all(k, k in variables.ownAnnotations ||
      (variables.isOwn && k.startsWith('users.fairlead.dev/')) ||
      (variables.isOwn && object.metadata.name == 'fairlead-direct-probe' && k in variables.probeAnnotations) ||
      (k in variables.oldAnnotations && variables.oldAnnotations[k] == variables.annotations[k])) &&
      (variables.isOwn || variables.oldAnnotations.all(k, k in variables.ownAnnotations || k in variables.annotations))
    message: >-
      the agent can change only its own annotations;
      if a mutating webhook made the change, see docs/reference/rbac.md
    reason: Forbidden
  - expression: >-
      variables.finalizers.all(f, f in variables.ownFinalizers || f in variables.oldFinalizers) &&
      (variables.isOwn || variables.oldFinalizers.all(f, f in variables.ownFinalizers || f in variables.finalizers))
    message: >-
      the agent can change only its own finalizers;
      if a mutating webhook made the change, see docs/reference/rbac.md
    reason: Forbidden
  # Clients may still use the ClusterIP of a deleted Service. The API server records the request's fields before
  # it allocates one. A request can add forged entries or lose its own, but only its own can have spec.type.
  - expression: >-
      request.resource.resource != 'services' || request.operation != 'CREATE' ||
      (has(dyn(object.metadata).managedFields) && dyn(object.metadata).managedFields.exists(m,
      has(m.fieldsV1) && 'f:spec' in m.fieldsV1 && 'f:type' in m.fieldsV1['f:spec'] &&
      !('f:clusterIP' in m.fieldsV1['f:spec']) && !('f:clusterIPs' in m.fieldsV1['f:spec'])) &&
      size(dyn(object.metadata).managedFields) == 1)
    message: >-
      the agent cannot choose a ClusterIP;
      if a mutating webhook changes metadata.managedFields, see docs/reference/rbac.md
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-agent-fields
spec:
  policyName: fairlead-agent-fields
  # A policy cannot tell the changes of a mutating webhook from the agent's, so a namespace can opt out.
  # The agent cannot label namespaces.
  matchResources:
    namespaceSelector:
      matchExpressions:
      - {key: fairlead.dev/agent-field-policy, operator: NotIn, values: [disabled]}
  validationActions: [Deny]
