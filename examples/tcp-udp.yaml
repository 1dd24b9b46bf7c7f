# A Service with TCP and UDP on the same port number, and a second TCP port.
# Apply to a tenant cluster, then run:
#
#   curl http://EXTERNAL-IP:5353/hostname
#   echo hostname | nc -u -w1 EXTERNAL-IP 5353
apiVersion: apps/v1
kind: Deployment
metadata:
  name: echo
  namespace: default
spec:
  replicas: 3
  selector:
    matchLabels: {app: echo}
  template:
    metadata:
      labels: {app: echo}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: echo
        image: registry.k8s.io/e2e-test-images/agnhost:2.55
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        args: [netexec, --http-port=5353, --udp-port=5353]
        ports:
        - {name: udp, containerPort: 5353, protocol: UDP}
        - {name: tcp, containerPort: 5353}
      - name: admin
        image: registry.k8s.io/e2e-test-images/agnhost:2.55
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        args: [netexec, --http-port=9153]
        ports:
        - {name: admin, containerPort: 9153}
---
apiVersion: v1
kind: Service
metadata:
  name: echo
  namespace: default
spec:
  type: LoadBalancer
  selector: {app: echo}
  ports:
  - {name: udp, protocol: UDP, port: 5353, targetPort: udp}
  - {name: tcp, port: 5353, targetPort: tcp}
  - {name: admin, port: 9153, targetPort: admin}
