#!/usr/bin/env bash
# Runs containerd and a kubelet in new mount, PID, UTS, IPC and cgroup namespaces, within the
# caller's network namespace. Environment: NAME, IP, POD_CIDR (the node's) and CLUSTER_CIDR.
# A dual-stack node also has IP6, POD_CIDR6 and CLUSTER_CIDR6. On an IPv6-only node, IP and its CIDRs are IPv6.
# With INIT=systemd, it runs systemd instead of containerd and a kubelet, and needs only NAME.
# IMAGES_FROM is optional: the init PID of an idle node whose container images this node starts with.
#
# It prints the PID of the node's init process once containerd is ready. When standard input closes,
# it stops the node and removes its files and cgroups, so a killed test leaves nothing behind. A line
# on standard input cuts the power, which it confirms by printing "off". The next line restores it.
set -euo pipefail

await() {
  for _ in {1..600}; do "$@" &>/dev/null && return || sleep .1; done
  "$@"
}

# Prints "CONTROLLERS PATH" for each mounted cgroup v1 hierarchy, and nothing with cgroup v2.
hierarchies() {
  while IFS=: read -r _ controllers path; do
    if [[ $controllers && -d /sys/fs/cgroup/${controllers#name=} ]]; then echo "$controllers $path"; fi
  done </proc/self/cgroup
}

# Hard links are much faster than an import. Only containerd's databases ever change.
copy_images() {
  local from
  from=$(tr '\0' '\n' <"/proc/$IMAGES_FROM/environ" | sed -n 's/^dir=//p')
  mkdir "$dir/lib"
  cp -al "$from/lib/containerd" "$dir/lib"
  (cd "$from" && find lib/containerd -maxdepth 2 -name '*.db' -exec cp --remove-destination {} "$dir/{}" \;)
}

supervise() {
  local groups=() g
  dir=$(mktemp -d "/tmp/fairlead-$NAME.XXXXXX")
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    # With cgroup v2, a cgroup that has processes, such as the caller's, cannot delegate controllers.
    if ! echo '+cpu +cpuset +memory +pids' >/sys/fs/cgroup/cgroup.subtree_control; then
      echo "cannot enable cgroup controllers; in a container, use the host's cgroup namespace" >&2
      rmdir "$dir"
      exit 1
    fi
    groups=("/sys/fs/cgroup/${dir##*/}")
  else
    while read -r controllers path; do groups+=("/sys/fs/cgroup/${controllers#name=}$path/${dir##*/}"); done < <(hierarchies)
    # Beside cgroup v1, the v2 hierarchy has no controllers, but it confines the node's eBPF socket programs.
    if [ -e /sys/fs/cgroup/unified/cgroup.procs ]; then
      groups+=("/sys/fs/cgroup/unified$(sed -n 's/^0:://p' /proc/self/cgroup)/${dir##*/}")
    fi
  fi
  [ -z "${IMAGES_FROM:-}" ] || copy_images
  while dir=$dir unshare --mount --uts --ipc --pid --fork "$0" enter_cgroups "${groups[@]}"; do
    # The network namespace outlives the node, so remove what a reboot would.
    nft flush ruleset
    ip address flush dev lo scope global
    ip address flush dev lo scope nowhere
    ip link delete cni0 2>/dev/null || true
    conntrack -F 2>/dev/null
    echo off
    read -r || break
  done
  rm -rf --one-file-system "$dir"
  for g in "${groups[@]}"; do await find "$g" -depth -type d -delete; done
}

enter_cgroups() {
  for g; do
    [ ! -d "$g" ] || await find "$g" -depth -type d -delete
    mkdir "$g"
    if [[ $g = */cpuset/* ]]; then for f in cpuset.{cpus,mems}; do cat "$g/../$f" >"$g/$f"; done; fi
    echo $$ >"$g/cgroup.procs"
  done
  exec unshare --cgroup "$0" init
}

mount_sys() {
  local v1=
  [ -e /sys/fs/cgroup/cgroup.controllers ] || v1=$(hierarchies)
  umount -l /sys
  mount -t sysfs -o ro sysfs /sys
  if [ -z "$v1" ]; then
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    mkdir /sys/fs/cgroup/init
    echo 1 >/sys/fs/cgroup/init/cgroup.procs
    echo '+cpu +cpuset +memory +pids' >/sys/fs/cgroup/cgroup.subtree_control
    return
  fi
  mount -t tmpfs tmpfs /sys/fs/cgroup
  while read -r controllers _; do
    mkdir "/sys/fs/cgroup/${controllers#name=}"
    mount -t cgroup -o "${controllers/name=/none,name=}" cgroup "/sys/fs/cgroup/${controllers#name=}"
  done <<<"$v1"
}

mount_files() {
  mount -t tmpfs tmpfs /run
  for p in etc usr opt; do
    mkdir -p "$dir"/$p{,.work}
    mount -t overlay -o "lowerdir=/$p,upperdir=$dir/$p,workdir=$dir/$p.work" overlay /$p
  done
  for p in lib log; do
    mkdir -p "$dir/$p"
    mount --bind "$dir/$p" /var/$p
  done
  # These sysctls are global. Make them read-only, and show the kubelet the values it requires.
  for p in kernel vm fs; do mount --bind -o ro /proc/sys/$p /proc/sys/$p; done
  for s in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    f=$(mktemp -p /run)
    echo "${s#*=}" >"$f"
    mount --bind "$f" "/proc/sys/${s%=*}"
  done
  mount --make-rshared /
}

# configure changes the node's overlays of /etc and /usr, not the machine's files.
configure() {
  local ranges="[{\"subnet\": \"$POD_CIDR\"}]" iptables=iptables
  [[ $IP != *:* ]] || iptables=ip6tables
  hostname "$NAME"
  $iptables -t nat -A POSTROUTING -s "$POD_CIDR" ! -d "$CLUSTER_CIDR" -j MASQUERADE
  if [ -n "${IP6:-}" ]; then
    ranges+=", [{\"subnet\": \"$POD_CIDR6\"}]"
    ip6tables -t nat -A POSTROUTING -s "$POD_CIDR6" ! -d "$CLUSTER_CIDR6" -j MASQUERADE
  fi
  if [ -e "$dir/configured" ]; then
    touch /run/kubelet.enabled
    return
  fi
  touch "$dir/configured"
  rm -rf /etc/{resolv.conf,hosts,machine-id,cni,kubernetes,fairlead}
  touch /etc/resolv.conf
  printf '127.0.0.1 localhost\n%s %s\n' "$IP" "$NAME" >/etc/hosts
  md5sum <<<"$NAME" | cut -c-32 >/etc/machine-id
  mkdir -p /etc/cni/net.d /etc/containerd /etc/kubernetes/manifests
  cat >/etc/cni/net.d/bridge.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true,
  "hairpinMode": true, "ipam": {"type": "host-local", "ranges": [$ranges]}}]}
END
  cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "test.invalid/pause:1"
restrict_oom_score_adj = true # lowering it needs CAP_SYS_RESOURCE
cni.bin_dir = "/usr/lib/cni" # for containerd 1
cni.bin_dirs = ["/usr/lib/cni"]
registry.config_path = "/etc/containerd/certs.d"
END
  # This is all that kubeadm needs of systemd.
  install /dev/stdin /usr/local/sbin/systemctl <<'END'
#!/bin/sh
[ "$1 $2" = "restart kubelet" ] || exit 0
touch /run/kubelet.enabled
[ ! -e /run/kubelet.pid ] || kill "$(cat /run/kubelet.pid)" || true
END
}

# The host shares the machine's root directory and devices, so systemd must start none of the machine's units.
# All of these changes go to the host's own mounts and overlays.
boot_systemd() {
  local pid units=/usr/lib/systemd/system
  read -r pid _ </proc/self/stat
  mount -t proc proc /proc
  mount_sys
  mount_files
  hostname "$NAME"
  if [ ! -e "$dir/configured" ]; then
    touch "$dir/configured"
    [ /lib/systemd -ef /usr/lib/systemd ] # Otherwise, the overlay of /usr would not cover the units.
    rm -rf /etc/{fairlead,machine-id,sysctl.conf,sysctl.d,systemd/system/*} $units/*.wants /usr/lib/{sysctl.d,systemd/system-generators}
    md5sum <<<"$NAME" | cut -c-32 >/etc/machine-id
    echo "$NAME" >/etc/hostname
    mkdir $units/sysinit.target.wants
    ln -s ../systemd-{journald,sysctl}.service $units/sysinit.target.wants/
    ln -s /dev/null /etc/systemd/system/systemd-tmpfiles-setup.service
    ln -s /dev/null /etc/systemd/system/systemd-remount-fs.service
  fi
  mount -t tmpfs tmpfs /var/tmp
  mount -t tmpfs tmpfs /tmp
  [ ! -e /dev/console ] || mount --bind /dev/null /dev/console
  echo "$pid"
  exec env -i container=other /usr/lib/systemd/systemd --unit=multi-user.target &>/dev/null
}

init() {
  local pid
  if [ "${INIT:-}" = systemd ]; then
    # systemd must have PID 1, but this process must be able to end it.
    unshare --pid --fork "$0" boot_systemd </dev/null &
    read -r
    return
  fi
  read -r pid _ </proc/self/stat
  mount -t proc proc /proc
  mount_sys
  mount_files
  configure
  containerd &>/var/log/containerd.log &
  while sleep .3; do
    [ -e /run/kubelet.enabled ] || continue
    kubelet --config=/var/lib/kubelet/config.yaml --kubeconfig=/etc/kubernetes/kubelet.conf \
      --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf ${IP6:+"--node-ip=$IP,$IP6"} &
    echo $! >/run/kubelet.pid
    wait $! || true
  done &>>/var/log/kubelet.log &
  # A network plugin can install a program that must run in the node's cgroups.
  while sleep 1; do
    [ ! -x /run/network-agent ] || /run/network-agent || true
  done &>/dev/null &
  await test -S /run/containerd/containerd.sock
  echo "$pid"
  read -r
}

# All other functions are safe only in the namespaces of a node.
if [ $$ = 1 ]; then "$@"; else supervise; fi
