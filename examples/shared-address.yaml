# Services in one cluster can share an address if their ports differ. This Service uses the
# address of api-internal in api-server.yaml. Apply to a tenant cluster after web.yaml.
# To share without naming an address, give the Services the same fairlead.dev/sharing-key annotation.
apiVersion: v1
kind: Service
metadata:
  name: web-internal
  namespace: default
  annotations:
    fairlead.dev/sharing-namespaces: kube-system
spec:
  type: LoadBalancer
  loadBalancerIP: 192.0.2.100
  selector: {app: web}
  ports:
  - {name: http, port: 8080}
