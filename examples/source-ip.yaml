# A Service whose Pods see the client's IP address. Apply to a tenant cluster after tcp-udp.yaml.
# See the class "direct" in hub.yaml for the network requirements.
#
#   curl http://EXTERNAL-IP:5353/clientip
apiVersion: v1
kind: Service
metadata:
  name: source-ip
  namespace: default
spec:
  type: LoadBalancer
  loadBalancerClass: fairlead.dev/direct
  # With the default policy, Cluster, kube-proxy replaces the source IP.
  externalTrafficPolicy: Local
  ipFamilyPolicy: PreferDualStack
  selector: {app: echo}
  ports:
  - {name: udp, protocol: UDP, port: 5353, targetPort: udp}
  - {name: tcp, port: 5353, targetPort: tcp}
