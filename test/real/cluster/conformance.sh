#!/usr/bin/env bash
# Runs the Gateway API conformance suite from the client host, against the contexts "hub" and
# "tenant". CONTRIBUTING.md shows how to use it. The commands are:
#
#   install                  install Fairlead in empty clusters
#   prepare [CHANNEL]        enable Gateways, then create the standard or experimental CRDs and the GatewayClass
#   run [PATTERN [FLAG...]]  run the tests that match, and keep the suite's base resources
#   reload                   restart Fairlead with bin/fairlead.tar and the current charts
#   logs [LINES]             print the state of both clusters and the logs of all components
#   clean                    delete the suite's resources
set -euo pipefail
cd "$(dirname "$0")/../../.."

# The pool has more addresses than the suite has Gateways, because a deleted Gateway keeps its
# address while connections drain. The manager allocates from the start, so the last one stays free.
usable=10.77.0.250 unusable=192.0.2.1
range=10.77.0.110-$usable

hub() { kubectl --context hub "$@"; }
tenant() { kubectl --context tenant "$@"; }

install() {
  RANGE=$range TARGET_CIDRS=10.77.0.0/24,10.200.0.0/14,fd00:77::/64,fd00:200::/30 \
    ECHO_IMAGE=test.invalid/echo:1 bash test/real/cluster/testdata/install.sh
}

prepare() {
  local crds=bin/conformance/crd
  if [[ ${1:-standard} != standard ]]; then
    crds=bin/conformance/crd-$1
  fi
  bash test/real/cluster/testdata/enable-ingress.sh --set "addresses={$range}"
  # The agent is already running, so it has to notice the CRDs.
  tenant apply --server-side -f $crds
  tenant wait crd --all --for=condition=Established --timeout=1m
  tenant apply -f - <<END
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: fairlead}
spec: {controllerName: fairlead.dev/gateway}
END
  # The suite reads the features once, when it starts. The CRD of UDPRoute is applied last.
  for feature in HTTPRoute UDPRoute; do
    tenant wait gatewayclass/fairlead --for=jsonpath="{.status.supportedFeatures[?(@.name==\"$feature\")].name}" --timeout=2m
  done
}

run() {
  kubeconfig=$(mktemp)
  trap 'rm "$kubeconfig"' EXIT
  tenant config view --minify --flatten >"$kubeconfig"
  KUBECONFIG=$kubeconfig bin/conformance/suite -test.run "TestConformance/(${1:-.})" -test.parallel 4 -test.timeout 40m \
    -gateway-class fairlead -conformance-profiles GATEWAY-HTTP,GATEWAY-GRPC,GATEWAY-TLS,GATEWAY-TCP,GATEWAY-UDP \
    -usable-address $usable -unusable-address $unusable -cleanup-base-resources=false \
    -organization Fairlead -project fairlead -url https://unpublished.invalid -contact unpublished "${@:2}"
}

# reload needs bin/hosts, which "make clusters" creates. Envoy keeps running.
reload() {
  local node workload workloads=(
    "hub -n fairlead-system deployment/fairlead-manager"
    "hub -n fairlead-hosts daemonset/fairlead-proxy"
    "hub -n fairlead-system deployment/fairlead-agent"
    "tenant -n fairlead-system deployment/fairlead-agent"
  )
  for node in bin/hosts/{hub,tenant}-*; do "$node" ctr -n k8s.io images import "$PWD/bin/fairlead.tar"; done
  helm --kube-context hub -n fairlead upgrade fairlead charts/fairlead --reset-then-reuse-values
  helm --kube-context tenant -n fairlead upgrade fairlead-agent charts/fairlead-agent --reset-then-reuse-values
  for workload in "${workloads[@]}"; do kubectl rollout restart --context $workload; done
  for workload in "${workloads[@]}"; do kubectl rollout status --timeout=2m --context $workload; done
}

# show prints a command and its output. It continues after an error, so that a broken component does
# not hide the others.
show() {
  printf '\n==> %s\n' "$*"
  "$@" 2>&1 || echo "exit status $?"
}

logs() {
  local flags=(--prefix --tail "${1:-200}" -l)
  show tenant get pods -A -o wide
  show tenant get gatewayclasses,gateways -A
  show tenant events -A --types Warning
  show hub get pods,proxies,loadbalancers,routes -A -o wide
  show tenant -n fairlead-system logs "${flags[@]}" app.kubernetes.io/component=agent
  show hub -n fairlead-system logs "${flags[@]}" app.kubernetes.io/component=manager
  show hub -n fairlead-hosts logs "${flags[@]}" app.kubernetes.io/component=proxy
  show hub -n fairlead-hosts logs "${flags[@]}" app.kubernetes.io/component=envoy
}

clean() { tenant delete namespaces -l gateway-conformance --timeout=2m; }

case ${1:-} in
install | prepare | run | reload | logs | clean) "$@" ;;
*)
  echo "usage: $0 install|prepare|run|reload|logs|clean" >&2
  exit 2
  ;;
esac
