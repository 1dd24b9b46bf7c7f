#!/usr/bin/env bash
# Usage: [PART="name ..."] [RUN=pattern] [SINCE=commit] [BUDGET=duration] hack/test.sh unit|integration|e2e|long
# Runs one test tier and prints its slowest packages. See CONTRIBUTING.md.
# For the last two tiers, hack/parts calls this script again, with the name of a function and its arguments.
set -uo pipefail
cd "$(dirname "$0")/.."
export CGO_ENABLED=0
tier=$1 PART=${PART:-} RUN=${RUN:-} SINCE=${SINCE:-} BUDGET=${BUDGET:-}
flags=(-vet=off -timeout 45m) # make check runs vet.

# These packages start API servers. The slowest come first.
integration_packages=(
  ./test/integration/manager ./internal/agent ./internal/cli ./test/integration/schema ./sdk/providertest
  ./internal/app ./internal/apiproxy ./test/framework/fleet ./test/framework/testkit
)
# This package runs one scenario through the manager, an agent and a proxy.
scenario_package=./test/fast/smoke

# unit [FLAG...] runs the scenario, and the tests of all modules that need no API server and no build tag.
unit() {
  prepare_streaming
  local others uncached
  others=$(go list "${integration_packages[@]}" "$scenario_package") || exit
  # Go's result cache does not track the programs that tests start, so these packages always run.
  uncached=$(tested . | awk '/os\/exec/ {print $1}' | grep -vxF "$others") || exit

  echo "Running the tests. Each package is printed when it finishes."
  {
    # The scenario mostly waits, so it runs beside the other packages.
    stream . -count=1 "$@" "$scenario_package" $uncached &
    local waiting=$! failed=0 dir packages
    for dir in . api test/framework/kube providers/aws bootstrap; do
      packages=$(tested "$dir" | awk '{print $1}' | grep -vxF -e "$others" -e "$uncached") || failed=1
      stream "$dir" -p 3 -parallel 4 "$@" $packages || failed=1
    done
    wait "$waiting" && ((!failed))
  } 2>&1 | tee -a "$log" || status=1
}

# integration [FLAG...] runs the packages that start API servers. They mostly wait, so more of them run than there are cores.
integration() {
  prepare_streaming
  echo "Running the tests. Each package is printed when it finishes, which takes a few minutes."
  stream . -count=1 -p 4 -parallel 10 "$@" "${integration_packages[@]}" 2>&1 | tee -a "$log" || status=1
}

e2e() { run_parts; }
long() { run_parts; }

run_parts() {
  go run ./hack/parts run -tier "$tier" -parts "$PART" -run "$RUN" -since "$SINCE" -budget "$BUDGET" 2>&1 |
    sed -u '/^exit status 1$/d' | tee -a "$log" || status=1
}

# prepare NEED... runs make targets, and installs commands.
prepare() {
  local need
  for need; do
    if grep -q "^$need:" Makefile hack/thirdparty/targets.mk; then make -s "$need"; else hack/deps.sh "$need"; fi || exit
  done
}

prepare_streaming() {
  # GOGC trades memory for CPU time in the linker and the API servers. Those also need less CPU
  # time with one thread, and with stacks that never shrink.
  export GOGC=300 FAIRLEAD_KUBE_ENV='GOMAXPROCS=1 GODEBUG=gcshrinkstackoff=1'
  gotestsum=$(CGO_ENABLED=0 go -C hack/tools tool -n gotestsum) || exit
}

# tested MODULE prints each package that has untagged tests, followed by the imports of those tests.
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

# race DIR... runs all tests of these packages under the race detector, including those that need root.
race() {
  prepare gcc nft ip conntrack ethtool
  CGO_ENABLED=1 gotest . -v -race -tags e2e -run "$RUN" "${@/#/./}"
}

race_sample() {
  race internal/{model/lb,proxy/health,dataplane/layer4/builtin}
  # These tests send traffic in real time, so no other package may compile or run beside them.
  race test/framework/traffic
}

# In these two, fewer tests run at once than usual, because each needs several times the CPU time.
race_unit() {
  race internal/dataplane/layer4/nftables
  prepare build kube
  CGO_ENABLED=1 unit -race -count=1 -p 2 -parallel 4 -run "$RUN"
}

race_integration() {
  prepare gcc build kube
  CGO_ENABLED=1 integration -race -p 2 -parallel 4 -run "$RUN"
  [[ $RUN ]] || race_tour
}

# race_tour runs the demo's tour with the race detector in the manager, agents, proxies and CLI.
race_tour() {
  local dir=$PWD/bin/race
  rm -f "$dir"/report.*
  CGO_ENABLED=1 go build -race -ldflags=-w -o "$dir/" ./cmd/fairlead ./test/demo || exit
  GORACE="log_path='$dir/report'" "$dir/demo" --check || fail "the tour failed under the race detector"
  if cat "$dir"/report.* 2>/dev/null; then
    fail "the tour has data races; the reports are in $dir"
  fi
}

fail() {
  echo "$*" >&2
  status=1
}

log=$(mktemp) status=0
trap 'rm -f "$log"' EXIT
"$@"
[[ $tier =~ ^(unit|integration|e2e|long)$ ]] || exit "$status"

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
if [[ $RUN == */* ]] && ((!status)) && ! grep -aqE $'^ok  \t.*s$' "$log"; then
  fail "no $tier test matches RUN=$RUN"
fi
exit "$status"
