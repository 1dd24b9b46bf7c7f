#!/usr/bin/env bash
# Usage: hack/unprivileged.sh COMMAND [ARG...]
# Runs a command as an ordinary user without capabilities, or fails if that is not possible.
set -euo pipefail

# In a user namespace, root's files belong to the new user, who therefore shares the build cache.
if ((EUID == 0)) && [[ -z ${FAIRLEAD_UNSHARED:-} ]]; then
  FAIRLEAD_UNSHARED=1 exec unshare --user --map-user=1000 --map-group=1000 "$0" "$@"
fi
unset FAIRLEAD_UNSHARED

capabilities=$(awk '$1 == "CapEff:" {print $2}' /proc/self/status)
if ((EUID == 0)) || [[ ! $capabilities =~ ^0+$ ]]; then
  echo "$0: failed to drop privileges: the user ID is $EUID and the capabilities are $capabilities" >&2
  exit 1
fi
exec "$@"
