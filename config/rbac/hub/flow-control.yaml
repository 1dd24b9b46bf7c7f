# API Priority and Fairness settings that keep a tenant from delaying the manager, the proxies or other
# tenants. Each priority level gets a share of the API server's concurrency and queues requests by user.
#
# These levels do not lend seats, because reclaiming them takes ten seconds. Only the manager and
# proxies can borrow from other levels.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata:
  name: fairlead-system
spec:
  type: Limited
  limited:
    nominalConcurrencyShares: 60
    lendablePercent: 0
    limitResponse:
      type: Queue
      queuing:
        queues: 64
        handSize: 6
        queueLengthLimit: 200
---
# Shuffle sharding assigns each tenant two queues. A tenant that sends too many requests fills them and
# gets HTTP 429. Two tenants rarely share both queues.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata:
  name: fairlead-tenants
spec:
  type: Limited
  limited:
    nominalConcurrencyShares: 30
    lendablePercent: 0
    borrowingLimitPercent: 0
    limitResponse:
      type: Queue
      queuing:
        queues: 512
        handSize: 2
        queueLengthLimit: 100
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: fairlead-system
spec:
  matchingPrecedence: 700
  priorityLevelConfiguration:
    name: fairlead-system
  distinguisherMethod:
    type: ByUser
  rules:
  - subjects:
    - kind: ServiceAccount
      serviceAccount:
        namespace: fairlead-system
        name: fairlead-manager
    - kind: ServiceAccount
      serviceAccount:
        namespace: fairlead-hosts
        name: fairlead-proxy
    - kind: Group
      group:
        name: system:serviceaccounts:fairlead-proxies
    - kind: Group
      group:
        name: fairlead:proxies
    resourceRules:
    - verbs: ["*"]
      apiGroups: ["*"]
      resources: ["*"]
      clusterScope: true
      namespaces: ["*"]
    nonResourceRules:
    - verbs: ["*"]
      nonResourceURLs: ["*"]
---
# Matches all other requests for Fairlead resources, from agents and users. It ranks after the
# Kubernetes system FlowSchemas and before the catch-all ones.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: fairlead-tenants
spec:
  matchingPrecedence: 8500
  priorityLevelConfiguration:
    name: fairlead-tenants
  distinguisherMethod:
    type: ByUser
  rules:
  - subjects:
    - kind: Group
      group:
        name: system:authenticated
    resourceRules:
    - verbs: ["*"]
      apiGroups: [fairlead.dev]
      resources: ["*"]
      clusterScope: true
      namespaces: ["*"]
    - verbs: ["*"]
      apiGroups: [cluster.x-k8s.io]
      resources: [loadbalancers, loadbalancers/status]
      namespaces: ["*"]
