# Lets health checks read /readyz. By default, k0s answers 401 whether or not the API server is ready.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: K0sControlPlane}
  patch: |
    kind: K0sControlPlane
    metadata: {name: any}
    spec:
      k0sConfigSpec:
        k0s:
          apiVersion: k0s.k0sproject.io/v1beta1
          kind: ClusterConfig
          spec:
            api:
              extraArgs: {anonymous-auth: "true"}
