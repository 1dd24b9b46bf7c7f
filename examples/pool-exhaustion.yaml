# A Service that uses a pool with a single address. Apply to two tenant clusters after web.yaml.
# The second Service reports PoolExhausted until you delete the first.
apiVersion: v1
kind: Service
metadata:
  name: scarce
  namespace: default
spec:
  type: LoadBalancer
  loadBalancerClass: fairlead.dev/scarce
  selector: {app: web}
  ports:
  - {name: http, port: 8080, targetPort: 8080}
