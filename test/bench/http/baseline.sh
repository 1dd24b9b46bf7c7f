#!/usr/bin/env bash
# Builds the commit with which the time for a change is compared, in bin/baseline.
set -euo pipefail
cd "$(dirname "$0")/../../.."
commit=1cf64cee out=$PWD/bin/baseline
[[ ! -e $out/$commit ]] || exit 0

echo "building commit $commit"
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive $commit | tar -x -C "$source"
make -s -C "$source" build
for file in bin/fairlead config/proxy-envoy/envoy.json; do install -D "$source/$file" "$out/$file"; done
touch "$out/$commit"
