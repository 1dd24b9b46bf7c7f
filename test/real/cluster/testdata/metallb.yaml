apiVersion: v1
kind: Namespace
metadata: {name: metallb-system}
---
# The controller runs outside the cluster, but reads its own Pod.
apiVersion: v1
kind: Pod
metadata: {name: controller, namespace: metallb-system}
spec:
  schedulingGates: [{name: test.invalid/never}]
  containers: [{name: controller, image: any}]
---
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: production, namespace: metallb-system}
spec: {addresses: [10.77.0.180-10.77.0.189]}
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: production, namespace: metallb-system}
spec: {ipAddressPools: [production]}
