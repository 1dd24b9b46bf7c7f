# A Kamaji control plane behind gateway.yaml. Kamaji creates its Service and two TLSRoutes.
apiVersion: kamaji.clastix.io/v1alpha1
kind: TenantControlPlane
metadata:
  name: alpha
  namespace: default
spec:
  controlPlane:
    deployment:
      replicas: 2
      extraArgs:
        # kamaji-endpoints.yaml replaces the EndpointSlice that the API server would publish.
        apiServer: [--endpoint-reconciler-type=none]
    service:
      serviceType: ClusterIP
    gateway:
      hostname: alpha.k8s.example.com
      parentRefs:
      - {name: control-planes, namespace: default, sectionName: kube-apiserver}
  kubernetes:
    version: v1.34.3
    kubelet: {cgroupfs: systemd}
  networkProfile:
    port: 6443
    certSANs: [alpha.k8s.example.com]
  addons:
    coreDNS: {}
    kubeProxy: {}
    konnectivity:
      server: {port: 8132}
---
apiVersion: gateway.networking.k8s.io/v1
kind: TCPRoute
metadata:
  name: alpha-pods
  namespace: default
spec:
  parentRefs:
  - {name: control-planes, sectionName: alpha-pods}
  rules:
  - backendRefs:
    - {name: alpha, port: 6443}
