# Lets the connectors of a tunnel work under default deny, together with fairlead.yaml. They send UDP to the
# proxies, and connect to every published Pod and port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: fairlead-connector
  namespace: fairlead-system
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: fairlead, app.kubernetes.io/component: connector}
  policyTypes: [Egress]
  egress:
  - {}
