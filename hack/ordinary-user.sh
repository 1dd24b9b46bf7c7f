#!/usr/bin/env bash
# Usage: hack/ordinary-user.sh COMMAND [ARG...]
# Runs a command as on a newcomer's machine: without capabilities, with only the programs that the
# README lists, without the tools that other targets have installed, and with popular ports in use.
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

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/bin" "$work/cache"
CGO_ENABLED=0 go build -C "$(dirname "$0")/occupy" -o "$work/occupy" .

listed=(go git make bash)
# Every distribution has these. One test also uses systemd-analyze if it exists.
basic=(awk cat cksum cp date dirname env false find grep head mkdir mktemp mv nice rm sed sh sha256sum sleep sort
  systemd-analyze tee touch true uname xargs)
for program in "${listed[@]}" "${basic[@]}"; do
  if path=$(type -P "$program"); then
    ln -s "$path" "$work/bin"
  fi
done

# Kubernetes, etcd, Avahi, databases and web servers use these, and the demo or a test prefers them.
ports=2379,2380,5353,5432,6443,7443,8080,8081,8443,9000,9153,9400,9402,9443,10256,30001

GOCACHE=$(go env GOCACHE) XDG_CACHE_HOME=$work/cache PATH=$work/bin "$work/occupy" "$ports" "$@"
