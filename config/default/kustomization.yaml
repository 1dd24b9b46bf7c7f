# Installs the CRDs, RBAC and manager in the hub. Set the image here or in an overlay.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../crd, ../rbac/hub, ../manager]
images:
- name: fairlead
  newName: fairlead
  newTag: latest
