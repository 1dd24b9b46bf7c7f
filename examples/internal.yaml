# A Service that never gets a public address. Apply to a tenant cluster after web.yaml.
#
# The Service reports NoInternalClass until the hub administrator creates a class with private
# address pools and selects it:
#
#   kubectl --context hub patch tenant prod-eu --type merge -p '{"spec": {"internalClass": "private"}}'
apiVersion: v1
kind: Service
metadata:
  name: internal
  namespace: default
  annotations:
    # The equivalent annotations of AWS, Azure, Google Cloud and others work too.
    fairlead.dev/internal: "true"
spec:
  type: LoadBalancer
  selector: {app: web}
  ports:
  - {name: http, port: 8080, targetPort: 8080}
