# Usage: unshare --pid --fork bash dns.sh ADDRESS
# Serves the IPv4 cluster IPs of the Services in KUBECONFIG's cluster on ADDRESS, in place of cluster
# DNS. It exits when standard input closes, and the PID namespace then ends its children.
set -euo pipefail
hosts=$(mktemp -d)
trap 'rm -r "$hosts"' EXIT

dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/cluster.local/ \
  --hostsdir="$hosts" --listen-address="$1" --bind-interfaces &

# Records of deleted Services stay. The API server ends a watch from time to time.
record='{.spec.clusterIP} {.metadata.name}.{.metadata.namespace}.svc.cluster.local{"\n"}'
while sleep 1; do
  kubectl get services --all-namespaces --watch -o jsonpath="$record" || true
done | while read -r address name; do
  echo "$address $name" >"$hosts/$name"
done &

read -r || true
