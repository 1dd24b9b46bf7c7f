#!/usr/bin/env bash
# Builds the older commits with which the benchmark compares this one.
set -euo pipefail
cd "$(dirname "$0")/../../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# build COMMIT DIRECTORY
build() {
  local commit=$1 out=$PWD/$2 source=$work/$1
  [[ ! -e $out/$commit ]] || return 0

  echo "building commit $commit"
  mkdir "$source"
  git archive "$commit" | tar -x -C "$source"
  make -s -C "$source" build
  for file in bin/fairlead config/proxy-envoy/envoy.json; do install -D "$source/$file" "$out/$file"; done
  touch "$out/$commit"
}

build 1cf64cee bin/baseline         # for the time that a change takes
build 49e3104a bin/baseline-buffers # the last commit that did not limit Envoy's buffers
build 70d23a7f bin/baseline-cost    # for the CPU time of a request, and of an idle proxy
