# A gateway that expects the PROXY protocol on HTTPS only, and whose idle connections and UDP flows
# last ten minutes. Apply to a tenant cluster. The class must use the builtin data plane.
apiVersion: v1
kind: Service
metadata:
  name: gateway
  namespace: default
  annotations:
    fairlead.dev/proxy-protocol: V2
    fairlead.dev/proxy-protocol-ports: https
    fairlead.dev/idle-timeout: 10m
spec:
  type: LoadBalancer
  selector: {app: gateway}
  ports:
  - {name: https, port: 8443}
  - {name: http3, port: 8443, protocol: UDP}
  - {name: ssh, port: 2222}
