#!/usr/bin/env bash
# Usage: cilium.sh install|remove_kube_proxy|start|stop
# Runs Cilium's agent from bin/cilium on a node of node.sh. "install" reads the agent's ConfigMap as
# JSON from standard input, and the path of its kubeconfig from the environment variable KUBECONFIG.
set -euo pipefail

self=$(realpath "$0")
programs=${self%/test/real/cluster/*}/bin/cilium
log=/var/log/cilium.log

install() {
  mkdir -p /etc/cilium/config /var/lib/cilium
  rm -f /etc/cilium/config/*
  jq -r '.data | to_entries[] | "\(.key) \(.value)"' | while read -r key value; do
    echo "$value" >"/etc/cilium/config/$key"
  done
  [ ! -e /var/lib/cilium/bpf ] || return 0

  cp "$KUBECONFIG" /etc/cilium/kubeconfig
  cp -R "$programs/bpf" /var/lib/cilium
  ln -s "$programs/cilium-cni" /usr/lib/cni
  write_launcher /usr/local/sbin/clang compile

  # Remove the bridge plugin's network.
  rm /etc/cni/net.d/bridge.conflist
  ip route flush root 10.192.0.0/11
  iptables -t nat -S POSTROUTING | sed -n '/MASQUERADE/s/^-A/-D/p' | xargs iptables -t nat
}

remove_kube_proxy() {
  for tables in iptables ip6tables; do
    "$tables-save" | grep -v KUBE- | "$tables-restore"
  done
}

# start returns when the agent has loaded its programs. It reports that it is healthy before that.
start() {
  : >"$log"
  write_launcher /run/network-agent run
  for _ in {1..600}; do
    if grep -q 'Finished regenerating restored endpoints' "$log" && [ -e /etc/cni/net.d/05-cilium.conflist ]; then
      return
    fi
    if grep -q '^refusing\|level=fatal' "$log"; then break; fi
    sleep 1
  done
  tail -n 30 "$log" >&2
  return 1
}

stop() {
  local pid
  [ -e /run/network-agent ] || return 0
  rm /run/network-agent
  pid=$(cat /run/cilium-agent.pid)
  kill "$pid"
  tail --pid="$pid" --sleep-interval=.1 --follow /dev/null
}

# write_launcher FILE FUNCTION: writes a program that calls a function of this script.
write_launcher() {
  printf '#!/bin/sh\nexec "%s" %s "$@"\n' "$self" "$2" >"$1"
  chmod +x "$1"
}

# run is called by the node's init process, and so has the node's cgroup namespace.
run() {
  local cgroup=/run/cilium/cgroupv2
  exec &>>"$log"
  mkdir -p $cgroup
  mountpoint -q $cgroup || mount -t cgroup2 cgroup2 $cgroup
  mountpoint -q /sys/fs/bpf || mount -t bpf bpf /sys/fs/bpf

  # Cilium translates the sockets of all processes in this cgroup. The machine's root cgroup has no
  # type, and a process outside the node is listed with the PID 0.
  if [ ! -e $cgroup/cgroup.type ] || grep -qx 0 $cgroup/cgroup.procs; then
    echo "refusing to start Cilium: the node has no cgroup of its own; mount the cgroup v2 hierarchy on the machine"
    return 1
  fi

  echo $$ >/run/cilium-agent.pid
  K8S_NODE_NAME=$(hostname) CILIUM_K8S_NAMESPACE=kube-system \
    exec "$programs/cilium-agent" --k8s-kubeconfig-path=/etc/cilium/kubeconfig --config-dir=/etc/cilium/config
}

# compile stands in for clang. It compiles each eBPF program once for all nodes, which saves about
# 25 CPU seconds per start. ccache cannot do that, because Cilium reads the object from a pipe.
compile() {
  local object
  [[ " $* " == *" -c "* && " $* " != *" -E "* ]] || exec clang-19 "$@"

  mkdir -p "$programs/objects"
  object=$programs/objects/$({ uname -r; clang-19 -E -P -Qunused-arguments "$@"; } | sha256sum | cut -c-32)
  exec 9>"$object.lock"
  flock 9
  if [ ! -e "$object" ]; then
    clang-19 "$@" >"$object.new"
    mv "$object.new" "$object"
  fi
  cat "$object"
}

# Cilium sets global sysctls, one of them irreversibly, unless they are read-only as on a node.
if [ -z "$(findmnt -n -O ro /proc/sys/kernel)" ] || [ ! -e /run/kubelet.enabled ]; then
  echo "refusing to run outside a node of the test clusters" >&2
  exit 1
fi
"$@"
