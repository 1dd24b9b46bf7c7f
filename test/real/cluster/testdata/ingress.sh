# Switches the installation to one shared Ingress address, as docs/guides/ingress.md does.
set -euo pipefail
hub() { kubectl --context hub "$@"; }

bash test/real/cluster/testdata/enable-ingress.sh
hub apply -f examples/shared-ingress.yaml
hub patch loadbalancerclass edge --type merge \
  -p '{"spec":{"ingress":{"sharedLoadBalancer":"ingress","domain":"lb.example.com"}}}'
for c in hub tenant; do
  hub patch tenant ${c/hub/local} --type merge -p '{"spec":{"hostnames":["'$c'.example.com","acme.'$c'.example.com"]}}'
  kubectl --context $c expose deployment web --name shop --port 80 --target-port http
done
