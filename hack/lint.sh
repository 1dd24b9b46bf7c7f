#!/usr/bin/env bash
# Runs golangci-lint with the given flags. It is built from source, because it cannot check code for a
# newer Go than the one that built it.
set -euo pipefail
cd "$(dirname "$0")/.."
export CGO_ENABLED=0 GOGC=300 GOMEMLIMIT=8GiB

version=2.16.0
prefix=${XDG_CACHE_HOME:-$HOME/.cache}/fairlead/golangci-lint-$version-$(go env GOVERSION)
linter=$prefix/bin/golangci-lint
if [[ ! -x $linter ]]; then
  echo "building golangci-lint $version" >&2
  GOBIN=$prefix/bin go install -ldflags=-s github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$version
fi

# The linter's cache is keyed by the content of files, but records their absolute paths. A result from
# another checkout would name that checkout's files, in which the linter then looks for nolint comments.
# So every checkout is linted through the same symbolic link, one at a time.
if type flock &>/dev/null; then
  exec 9>"$prefix/lock"
  flock 9
fi
ln -sfn "$PWD" "$prefix/checkout"
cd "$prefix/checkout"
export GOLANGCI_LINT_CACHE=$prefix/cache

status=0
for module in . api bootstrap providers/aws test/real/capi; do
  (cd $module && "$linter" run "$@") || status=1
done
exit $status
