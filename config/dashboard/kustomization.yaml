# For Grafana installations that load dashboards from labeled ConfigMaps. Otherwise, import
# fairlead.json.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: fairlead-system
configMapGenerator:
- name: fairlead-dashboard
  files: [fairlead.json]
  options:
    disableNameSuffixHash: true
    labels:
      grafana_dashboard: "1"
