# A k0smotron control plane behind gateway.yaml, for a Cluster named beta whose controlPlaneRef
# refers to it. k0smotron creates the Service kmc-beta.
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: K0smotronControlPlane
metadata:
  name: beta
  namespace: default
spec:
  version: v1.34.3-k0s.0
  service:
    type: ClusterIP
    apiPort: 30443
    konnectivityPort: 30132
  ingress:
    # The TLSRoutes below replace the Ingress.
    deploy: false
    port: 6443
    apiHost: beta.k8s.example.com
    konnectivityHost: beta-konnectivity.k8s.example.com
---
apiVersion: gateway.networking.k8s.io/v1
kind: TLSRoute
metadata:
  name: beta
  namespace: default
spec:
  parentRefs:
  - {name: control-planes, sectionName: kube-apiserver}
  hostnames: [beta.k8s.example.com]
  rules:
  - backendRefs:
    - {name: kmc-beta, port: 30443}
---
apiVersion: gateway.networking.k8s.io/v1
kind: TLSRoute
metadata:
  name: beta-konnectivity
  namespace: default
spec:
  parentRefs:
  - {name: control-planes, sectionName: kube-apiserver}
  hostnames: [beta-konnectivity.k8s.example.com]
  rules:
  - backendRefs:
    - {name: kmc-beta, port: 30132}
