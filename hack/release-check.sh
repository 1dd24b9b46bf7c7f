#!/usr/bin/env bash
# Usage: ENVOY_IMAGE=NAME:TAG@DIGEST [SINCE=CANDIDATE] hack/release-check.sh
# Fails unless the commit in the current directory may become a GitHub release. It reports all problems at once.
set -euo pipefail
status=0

problem() {
  echo "release: $*; see docs/releasing.md" >&2
  status=1
}

# The other commits of a merged pull request were never the reviewed state of main.
check_commit() {
  local commit history
  commit=$(git rev-parse HEAD)
  if ! history=$(git rev-list --first-parent refs/remotes/origin/main -- 2>/dev/null); then
    problem "cannot find the branch origin/main; fetch it with its whole history"
  elif [[ $history != *"$commit"* ]]; then
    problem "commit $commit is not on the branch main"
  fi
}

check_actions() {
  local file line text action
  while IFS=: read -r file line text; do
    read -r action _ <<<"${text#*uses:}"
    [[ $action == ./* || $action =~ @[0-9a-f]{40}$ ]] ||
      problem "$file:$line: the action $action is not pinned; name its full commit SHA"
  done < <(grep -rnE --include='*.yaml' --include='*.yml' '^[^#]*\buses:' .github)
}

check_envoy() {
  local image
  image=$(sed -n 's/^ *image: //p' config/proxy-envoy/envoy.yaml)
  [[ ${ENVOY_IMAGE:-} =~ ^"$image"@sha256:[0-9a-f]{64}$ ]] ||
    problem "Envoy's image is not pinned; set ENVOY_IMAGE in .github/workflows/release.yaml to $image@sha256:DIGEST"
}

# Without SINCE, the candidate is the last commit that changed more than the results. Tests run the guides too.
check_results() {
  local candidate=${SINCE:-$(git rev-list -1 HEAD -- . ':!test/results.yaml')}
  make -s check-results SINCE="$candidate" >&2 || problem "not every long part has passed since commit $candidate"
}

check_commit
check_results
check_actions
check_envoy
exit $status
