#!/usr/bin/env bash
# Runs golangci-lint with the given flags. It comes from PATH, or else from conda-forge.
set -euo pipefail
cd "$(dirname "$0")/.."
export CGO_ENABLED=0 GOGC=300 GOMEMLIMIT=8GiB

version=2.12.2
prefix=${XDG_CACHE_HOME:-$HOME/.cache}/fairlead/golangci-lint-$version
PATH=$PATH:$prefix/bin
if ! type golangci-lint &>/dev/null; then
  if ! type micromamba &>/dev/null; then
    echo "golangci-lint not found: put version $version on PATH, or install micromamba" >&2
    exit 1
  fi
  micromamba create -y -q -p "$prefix" -c conda-forge golangci-lint=$version
fi

# The linter's cache is keyed by the content of files, but records their absolute paths. A result from
# another checkout would name that checkout's files, in which the linter then looks for nolint comments.
# So every checkout is linted through the same symbolic link, one at a time.
mkdir -p "$prefix"
if type flock &>/dev/null; then
  exec 9>"$prefix/lock"
  flock 9
fi
ln -sfn "$PWD" "$prefix/checkout"
cd "$prefix/checkout"
export GOLANGCI_LINT_CACHE=$prefix/cache

status=0
for module in . api bootstrap providers/aws test/capi; do
  (cd $module && golangci-lint run "$@") || status=1
done
exit $status
