# A deliberate mistake: the class "gold" does not exist. Apply to a tenant cluster, then read
# the event:
#
#   kubectl describe service no-such-class
apiVersion: v1
kind: Service
metadata:
  name: no-such-class
  namespace: default
spec:
  type: LoadBalancer
  loadBalancerClass: fairlead.dev/gold
  selector: {app: web}
  ports:
  - {name: http, port: 8080, targetPort: 8080}
