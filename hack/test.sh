#!/usr/bin/env bash
# Usage: [PART="name ..."] [RUN=pattern] hack/test.sh unit|e2e|long|long_parts
# Runs one test tier and prints its slowest packages. See CONTRIBUTING.md.
set -uo pipefail
cd "$(dirname "$0")/.."
export CGO_ENABLED=0
tier=$1 PART=${PART:-} RUN=${RUN:-}
flags=(-vet=off -timeout 45m) # make check runs vet.

# unit [FLAG...] runs the tests without a build tag in all modules.
unit() {
  # GOGC trades memory for CPU time in the linker and the API servers. Those also need less CPU
  # time with one thread, and with stacks that never shrink.
  local -x GOGC=300 FAIRLEAD_KUBE_ENV='GOMAXPROCS=1 GODEBUG=gcshrinkstackoff=1'
  local gotestsum uncached
  gotestsum=$(CGO_ENABLED=0 go -C hack/tools tool -n gotestsum) || exit
  # Go's result cache does not track the programs that tests start, so these packages always run.
  uncached=$(tested . | awk '/framework\/(kubetest|testkit)|os\/exec/ {print $1}') || exit

  echo "Running the tests. Each package is printed when it finishes; those with API servers take a few minutes."
  {
    # These packages mostly wait, so run more of them than there are cores and start the slowest first.
    stream . -count=1 -p 4 -parallel 10 "$@" ./test/integration ./internal/{agent,cli} ./test/schema $uncached &
    local waiting=$! failed=0 dir packages
    for dir in . api hack/thirdparty/kube providers/aws bootstrap; do
      packages=$(tested "$dir" | awk '{print $1}' | grep -vxF "$uncached") || failed=1
      stream "$dir" -p 2 -parallel 4 "$@" $packages || failed=1
    done
    wait "$waiting" && ((!failed))
  } 2>&1 | tee -a "$log" || status=1
}

# Parts run one after the other, each with the machine to itself. The columns are the name, the
# prerequisites (make targets, or commands that hack/deps.sh installs) and the packages.
e2e() {
  part cluster "cluster-images conformance-suite metallb pebble dehydrated oauth2-proxy chromium prometheus curl jq" test/cluster
  part dataplane "nft conntrack ethtool ip" internal/dataplane/{dataplanetest,nftables,direct,builtin,host/{ebpf,feature,hostaddr,hostports,returnpath},netfilter/nl} \
    internal/proxy/announce/relay internal/tunnel/server internal/app test/framework/{netns,traffic}
  part http "envoy nginx nft ip openssl" internal/dataplane/layer7/layer7test
  part announce "build kube nft ip bird envoy" test/announce
  part tunnel "build kube nft ip conntrack envoy" test/tunnel
  part demo "build kube nft envoy" test/demo
  part schema "kube helm" test/schema
  part dashboard "build kube chromium" test/dashboard
  part capi "build kube capi nft" test/capi
  part haproxy "build kube haproxy" providers/haproxy/test
  race internal/{lb,dataplane/health,dataplane/builtin} test/framework/traffic
}

long() {
  part faults "build kube nft envoy" test/faults
  part announce "build kube nft conntrack ip bird vtysh envoy pgrep" test/announce
  part tunnel "build kube nft ip conntrack envoy" test/tunnel
  part limits "build kube" test/limits
  part gatewayapi kube internal/agent
  part http envoy internal/dataplane/layer7/layer7test
  part upgrade "build kube nft envoy" test/upgrade
  part capi "cluster-images kube capi clusterctl conntrack haproxy openssl" test/capi
  except=Kine part demo "build kube nft envoy" test/demo
  only=Kine part kine "build kine" test/demo
  part screenshot "build kube chromium" test/dashboard
  part install "build kube nft" test/install
  part differential "build kube metallb contour envoy nft conntrack" test/differential
  part bootstrap "cluster-images bootstrap named conntrack" test/bootstrap
  part clouds "kube moto" bootstrap/test
  part dns "build kube nft ip pdns_server sqlite3 named kadmin.local dnsmasq pebble lego openssl" test/dns
  except='Cilium|Conformance|UpstreamLoadBalancers|NodeLifecycle|SlowAPIServers|CertManager|ExternalDNS|OldestVersions|IPv6Only|EnvoyUpgrade|HubBehind|Tunnel|Rollback|^TestRelease$' \
    part cluster "cluster-images conntrack" test/cluster
  only=TestConformance part conformance "cluster-images conformance-suite" test/cluster
  only=ExperimentalConformance part experimental "cluster-images conformance-suite" test/cluster
  only=UpstreamLoadBalancers part services "cluster-images services-suite dnsmasq" test/cluster
  only=TestCilium part cilium "cluster-images cilium curl" test/cluster
  only=EnvoyUpgrade part envoy "cluster-images openssl pgrep" test/cluster
  only=HubBehind part cloud "cluster-images metallb haproxy curl openssl pgrep" test/cluster
  # Clusters last as long as their process, so each of these tests gets its own.
  only=TunnelClusters part tunnelclusters "cluster-images curl" test/cluster
  only=TunnelConformance part tunnelclusters "cluster-images conformance-suite curl" test/cluster
  only=NodeLifecycle part lifecycle cluster-images test/cluster
  only=Rollback part rollback cluster-images test/cluster
  only=SlowAPIServers part slowapi "cluster-images curl" test/cluster
  only='CertManager|ExternalDNS' part neighbors "cluster-images neighbors pebble named openssl curl" test/cluster
  # The test's network has no module proxy, so the prerequisites build each module once.
  only='^TestRelease$' part release "cluster-images release-tools components aws-image haproxy-image bootstrap curl jq openssl" test/cluster
  part kernel "build kube kernel" test/kernel
  part providers "build kube" test/providers
  part haproxy "build kube haproxy" providers/haproxy/test
  part aws "build kube moto helm" providers/aws/test
  except=OldestVersions part schema "kube kubectl" test/schema
  only=OldestVersions part oldest "kube oldest curl openssl" test/schema test/cluster
  only=IPv6Only part ipv6 "cluster-images curl" test/cluster
  part simulation "" test/simulation
  race internal/dataplane/nftables && race_unit && race_tour
}

# long_parts prints the names of those parts as a JSON array, and exits.
long_parts() {
  PART=none long
  echo "[$(printf '"%s"\n' $parts | sort -u | paste -sd,)]"
  exit
}

# tested MODULE prints each package that has untagged tests, followed by its imports and theirs.
# make check compiles the other packages, some of which need the large cloud SDKs.
tested() {
  go -C "$1" list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Imports}} {{.TestImports}} {{.XTestImports}}{{end}}' ./...
}

# stream MODULE ARGS... runs go test, and prints each package when it finishes. Plain go test prints
# them in order, and so nothing until the first has finished.
stream() {
  "$gotestsum" --format standard-quiet --raw-command -- go -C "$1" test -json "${flags[@]}" "${@:2}"
}

# gotest MODULE ARGS... runs go test without Go's result cache.
gotest() {
  go -C "$1" test -count=1 "${flags[@]}" "${@:2}" 2>&1 |
    sed -u '/\[no test files\]$/d' | tee -a "$log" || status=1
}

# tagged FILE... lists the files that have the build tag of this tier.
tagged() {
  local tag='e2e( &&.*)?'
  [[ $tier == long ]] && tag='.*\blong\b.*'
  grep -lE "^//go:build $tag\$" "$@"
}

selected() {
  parts+=" $1"
  [[ -z $PART || " $PART " == *" $1 "* ]]
}

prepare() {
  local need
  for need; do
    if grep -q "^$need:" Makefile; then make -s "$need"; else hack/deps.sh "$need"; fi || exit
  done
}

# part NAME PREREQUISITES DIR... runs the tests and fuzz seeds of this tier that match RUN. It finds
# them in the source, so that it neither repeats the tests of another tier nor builds anything it does not need.
# The variables "only" and "except" are patterns that divide the tests of a package among parts.
part() {
  listed+=" ${*:3}"
  selected "$1" || return
  local dir names top=${RUN%%/*}
  for dir in "${@:3}"; do
    names=$(tagged "$dir"/*_test.go | xargs -r sed -nE 's/^func ((Test|Fuzz)\w+)\(\w+ \*testing\.[TF]\).*/\1/p' |
      grep -E -- "$top" | grep -E -- "${only:-.}" | grep -vE -- "${except:-^$}" | paste -sd'|')
    [[ $names ]] || continue
    prepare $2
    gotest "$dir" -v -tags "$tier" -parallel 4 -run "^($names)\$${RUN#"$top"}" .
  done
}

# race DIR... runs all tests of these packages under the race detector, including those that need
# root. It returns false if the part is not selected. RUN alone does not select it.
race() {
  selected race && [[ -z $RUN || $PART ]] || return
  prepare gcc nft ip conntrack ethtool
  CGO_ENABLED=1 gotest . -v -race -tags e2e -run "$RUN" "${@/#/./}"
}

# race_unit runs fewer tests at once than make test, because each needs several times the CPU time.
race_unit() {
  prepare build kube
  CGO_ENABLED=1 unit -race -count=1 -p 2 -parallel 4 -run "$RUN"
}

# race_tour runs the demo's tour with the race detector in the manager, agents, proxies and CLI.
race_tour() {
  [[ -z $RUN ]] || return
  local dir=$PWD/bin/race
  rm -f "$dir"/report.*
  CGO_ENABLED=1 go build -race -ldflags=-w -o "$dir/" ./cmd/fairlead ./cmd/fairlead-demo || exit
  GORACE="log_path='$dir/report'" "$dir/fairlead-demo" --check || fail "the tour failed under the race detector"
  if cat "$dir"/report.* 2>/dev/null; then
    fail "the tour has data races; the reports are in $dir"
  fi
}

fail() {
  echo "$*" >&2
  status=1
}

log=$(mktemp) status=0 parts= listed=
trap 'rm -f "$log"' EXIT
"$tier"

printf '\nSlowest packages (%d s in total):\n' "$SECONDS"
awk '/^(ok  |FAIL)\t/ && $3 ~ /s$/ {printf "%7.1f s  %s\n", $3, $2}' "$log" | sort -rn | head
# Repeat the last messages of each failed test, because a long log is often read only at its end.
awk '/^=== (RUN|CONT|NAME) / {test = $3}
  /^ +[a-z0-9_]+\.go:[0-9]+: / {messages[test, ++count[test]] = substr($0, 1, 400) "\n"}
  /^ *--- FAIL/ {
    print
    for (i = count[$3] - 14; i <= count[$3]; i++) printf "%s", messages[$3, i]
  }
  /^FAIL\t/' "$log"
if [[ $tier != unit ]]; then
  for name in $PART; do
    [[ "$parts " == *" $name "* ]] || fail "unknown part $name; the parts are:$parts"
  done
  for dir in $(tagged -r --include='*_test.go' | xargs dirname | sort -u); do
    [[ "$listed " == *" $dir "* ]] || fail "$dir has $tier tests but is in no part; add it to $0"
  done
  ((status)) || grep -aqE $'^ok  \t.*s$' "$log" || fail "no $tier test matches RUN=$RUN"
fi
exit "$status"
