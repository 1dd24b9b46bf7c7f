# A server with a TCP and UDP Service, for docs/guides/tunnel.md. Apply to a tenant cluster.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
  namespace: shop
spec:
  replicas: 2
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
    spec:
      tolerations:
      - {key: node-role.kubernetes.io/control-plane, effect: NoSchedule}
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
      containers:
      # Each container answers with the name of its Pod.
      - name: http
        image: registry.k8s.io/e2e-test-images/agnhost:2.55
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        args: [serve-hostname, --port=8080]
        # The delay lets the proxies remove a terminating Pod first.
        lifecycle: {preStop: {sleep: {seconds: 5}}}
      - name: udp
        image: registry.k8s.io/e2e-test-images/agnhost:2.55
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        args: [serve-hostname, --port=8080, --udp, --http=false]
        lifecycle: {preStop: {sleep: {seconds: 5}}}
---
apiVersion: v1
kind: Service
metadata:
  name: shop
  namespace: shop
spec:
  type: LoadBalancer
  # Kubernetes opens node ports by default. The tunnel does not need them.
  allocateLoadBalancerNodePorts: false
  selector: {app: shop}
  ports:
  - {name: http, port: 8080}
  - {name: udp, port: 8081, targetPort: 8080, protocol: UDP}
