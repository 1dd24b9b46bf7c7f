# Exposes the API servers of a running kubeadm cluster on two fixed addresses.
# Apply to a tenant cluster. The addresses must be in a requestable pool, such as "public" in
# hub.yaml. Add them, or their DNS names, to the API server's certSANs.
apiVersion: v1
kind: Service
metadata:
  name: api-internal
  namespace: kube-system
  annotations:
    # Lets shared-address.yaml use other ports of this address.
    fairlead.dev/sharing-namespaces: default
spec:
  type: LoadBalancer
  loadBalancerIP: 192.0.2.100
  selector: {component: kube-apiserver}
  ports:
  - {name: https, port: 6443}
---
# Your routes and firewall decide which address is public. Delete this Service to stop external
# access, or restrict it with loadBalancerSourceRanges.
apiVersion: v1
kind: Service
metadata:
  name: api-external
  namespace: kube-system
spec:
  type: LoadBalancer
  loadBalancerIP: 192.0.2.101
  selector: {component: kube-apiserver}
  ports:
  - {name: https, port: 6443}
