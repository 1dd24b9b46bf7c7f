# Switches the installation to Envoy and one shared Ingress address, as docs/guides/ingress.md does.
set -euo pipefail
hub() { kubectl --context hub "$@"; }

kubectl kustomize config/proxy-envoy | sed 's|envoyproxy/envoy:.*|test.invalid/envoy:1|' | hub apply --server-side -f -
hub apply -f examples/shared-ingress.yaml
for c in hub tenant; do
  kubectl --context $c apply --server-side -k config/agent-ingress
  hub patch tenant $c --type merge -p '{"spec":{"hostnames":["'$c'.example.com","acme.'$c'.example.com"]}}'
  kubectl --context $c expose deployment web --name shop --port 80 --target-port http
done
hub -n fairlead-hosts rollout status daemonset/fairlead-proxy --timeout=2m
for c in hub tenant; do
  kubectl --context $c -n fairlead-system rollout status deployment/fairlead-agent --timeout=2m
done
