# Runs the proxy pool "failover" on the nodes of the context "tenant".
set -euo pipefail

objects() {
  cat <<END
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: failover}
spec: {ranges: [10.77.0.100-10.77.0.109]}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: failover}
spec:
  proxy: {pool: failover}
  addressPools: [failover]
  # The unplugged host never sees its connections end. They can delay the release of the address for
  # the whole drain timeout, and the default is longer than the wait for the AddressPool below.
  defaults: {drainTimeout: 30s}
END
}

case $1 in
install)
  objects | kubectl --context hub apply -f -
  kubectl --context tenant label node --all fairlead.dev/proxy-pool=edge
  kubectl kustomize config/proxy-remote | sed s/--pool=edge/--pool=failover/ | kubectl --context tenant apply -f -
  kubectl --context tenant -n fairlead-hosts rollout status daemonset/fairlead-proxy --timeout=2m
  ;;
uninstall)
  objects | kubectl --context hub annotate -f - fairlead.dev/allow-deletion=true # The pool's status may be outdated.
  objects | kubectl --context hub delete --timeout=1m -f -
  kubectl --context tenant -n fairlead-hosts delete daemonset/fairlead-proxy --cascade=foreground --timeout=1m
  ;;
esac
