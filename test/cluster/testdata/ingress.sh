# Switches the installation to Envoy and one shared Ingress address, as docs/guides/ingress.md does.
set -euo pipefail
hub() { kubectl --context hub "$@"; }

helm --kube-context hub upgrade fairlead charts/fairlead --reuse-values --set ingress.enabled=true --set ingress.envoyResources.requests.cpu=500m
helm --kube-context tenant -n fairlead-system upgrade fairlead-agent charts/fairlead-agent --reuse-values --set ingress.enabled=true
hub apply -f examples/shared-ingress.yaml
for c in hub tenant; do
  hub patch tenant ${c/hub/local} --type merge -p '{"spec":{"hostnames":["'$c'.example.com","acme.'$c'.example.com"]}}'
  kubectl --context $c expose deployment web --name shop --port 80 --target-port http
done
hub -n fairlead-hosts rollout status daemonset/fairlead-proxy --timeout=2m
for c in hub tenant; do
  kubectl --context $c -n fairlead-system rollout status deployment/fairlead-agent --timeout=2m
done
