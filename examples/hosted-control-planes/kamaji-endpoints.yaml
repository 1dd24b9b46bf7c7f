# Sends the Service "kubernetes" to the Gateway's listener alpha-pods. Apply to the hosted cluster
# alpha, with the Gateway's address in place of the one below.
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: kubernetes
  namespace: default
  labels:
    kubernetes.io/service-name: kubernetes
addressType: IPv4
endpoints:
- addresses: [192.0.2.10]
  conditions: {ready: true}
ports:
- {name: https, port: 16443, protocol: TCP}
