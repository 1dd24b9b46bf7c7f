# A Service with an IPv6 and an IPv4 address. Apply to a dual-stack tenant cluster after
# tcp-udp.yaml. First add IPv6 ranges to the AddressPool and the Tenant in hub.yaml.
# The Service stays pending until both addresses are allocated.
apiVersion: v1
kind: Service
metadata:
  name: dual-stack
  namespace: default
spec:
  type: LoadBalancer
  ipFamilyPolicy: RequireDualStack
  ipFamilies: [IPv6, IPv4]
  selector: {app: echo}
  ports:
  - {name: udp, protocol: UDP, port: 5353, targetPort: udp}
  - {name: tcp, port: 5353, targetPort: tcp}
