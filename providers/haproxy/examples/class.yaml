# A class whose load balancers run on an HAProxy host, with addresses from a pool.
# See docs/guides/haproxy.md.
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata:
  name: haproxy
spec:
  ranges: [192.0.2.64/27]
  allowedConsumers:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: default}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: HAProxyLoadBalancerTemplate
metadata:
  name: haproxy
  namespace: fairlead-system
spec:
  template:
    spec:
      url: https://haproxy.example.com:5557
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: haproxy
spec:
  addressPools: [haproxy]
  infrastructureTemplate:
    apiGroup: infrastructure.cluster.x-k8s.io
    kind: HAProxyLoadBalancerTemplate
    name: haproxy
