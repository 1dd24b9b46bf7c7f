# Enables Ingress and Gateway API in both clusters. The arguments are additional flags for the hub's chart.
set -euo pipefail
helm --kube-context hub -n fairlead upgrade fairlead charts/fairlead --reuse-values --set ingress.enabled=true "$@"
helm --kube-context tenant -n fairlead upgrade fairlead-agent charts/fairlead-agent --reuse-values --set ingress.enabled=true
for c in hub tenant; do
  kubectl --context $c -n fairlead-system rollout status deployment/fairlead-agent --timeout=2m
done
