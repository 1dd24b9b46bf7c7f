#!/usr/bin/env bash
# deps.sh COMMAND...: checks that the commands exist. As root, it installs missing ones with apt-get.
set -euo pipefail

declare -A package=(
  [nft]=nftables [conntrack]=conntrack [haproxy]=haproxy [nginx]=nginx-light [wrk]=wrk [ip]=iproute2 [gcc]='gcc libc6-dev'
  [bird]=bird2 [keepalived]=keepalived [ethtool]=ethtool [iptables]=iptables [containerd]=containerd [runc]=runc [/usr/lib/cni/bridge]=containernetworking-plugins
  [pdns_server]='pdns-server pdns-backend-sqlite3' [sqlite3]=sqlite3 [named]=bind9 [kadmin.local]='krb5-kdc krb5-admin-server' [dnsmasq]=dnsmasq-base [openssl]=openssl
  [pebble]=pebble [dehydrated]=dehydrated [chromium]=chromium [vtysh]=frr [clang-19]=clang-19
  [qemu-system-x86_64]=qemu-system-x86 [modprobe]=kmod [ipset]=ipset [pgrep]=procps [systemctl]=systemd
  [h2load]=nghttp2-client [valgrind]=valgrind [prometheus]=prometheus [curl]=curl [jq]=jq [wget]=wget [nc.openbsd]=netcat-openbsd [ssh]=openssh-client
)

missing=()
for command; do
  PATH="$PATH:/usr/sbin:/sbin" type -P "$command" >/dev/null || missing+=(${package[$command]:?"$command: no package is known; add it to hack/deps.sh"})
done
((${#missing[@]})) || exit 0

if ((EUID)); then
  echo "required packages are missing; run: sudo apt-get install --no-install-recommends ${missing[*]}" >&2
  exit 1
fi
echo "installing ${missing[*]}"
export DEBIAN_FRONTEND=noninteractive
apt-get -q -q update
apt-get -q -q install --yes --no-install-recommends "${missing[@]}" >/dev/null
