# One address for all hosted control planes. Apply to the cluster that runs their Pods, and point
# *.k8s.example.com at the Gateway's address. See docs/guides/hosted-control-planes.md.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: fairlead
spec:
  controllerName: fairlead.dev/gateway
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: control-planes
  namespace: default
spec:
  gatewayClassName: fairlead
  listeners:
  - name: kube-apiserver
    protocol: TLS
    port: 6443
    hostname: "*.k8s.example.com"
    tls: {mode: Passthrough}
  # Kamaji requires this name and port.
  - name: konnectivity-server
    protocol: TLS
    port: 8132
    hostname: "*.k8s.example.com"
    tls: {mode: Passthrough}
  # Pods send no server name, so each Kamaji control plane also needs a port of its own.
  - name: alpha-pods
    protocol: TCP
    port: 16443
