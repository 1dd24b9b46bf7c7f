# Enables Envoy, Ingress and Gateway API. The arguments are additional flags for the hub's chart.
set -euo pipefail
helm --kube-context hub upgrade fairlead charts/fairlead --reuse-values \
  --set envoy.enabled=true,ingress.enabled=true --set envoy.resources.requests.cpu=500m "$@"
helm --kube-context tenant -n fairlead-system upgrade fairlead-agent charts/fairlead-agent --reuse-values --set ingress.enabled=true
kubectl --context hub -n fairlead-hosts rollout status daemonset/fairlead-proxy --timeout=2m
for c in hub tenant; do
  kubectl --context $c -n fairlead-system rollout status deployment/fairlead-agent --timeout=2m
done
