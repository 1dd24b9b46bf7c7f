# A load balancer whose target is at the end of the hub's Service network, 10.96.0.0/12.
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata: {name: service-network}
spec:
  selector: {matchLabels: {app: service-network}}
  ports: [{port: 80}]
---
apiVersion: fairlead.dev/v1alpha1
kind: TargetGroup
metadata: {name: service-network, labels: {app: service-network}}
spec:
  targets: [{name: first, uid: first, addresses: [10.111.255.250]}]
