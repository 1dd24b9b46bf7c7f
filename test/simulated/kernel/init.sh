#!/busybox sh
# The init process of the guest. It runs the host's file $SCRIPT, which the kernel command line
# names, and prints its exit status.
set -e
trap 'echo "guest exit status: $?"; /busybox poweroff -f' EXIT

/busybox mount -t proc proc /proc
/busybox mount -t sysfs sysfs /sys
/busybox mount -t devtmpfs devtmpfs /dev
/busybox mount -t tmpfs tmpfs /run
for module in /modules/*; do /busybox insmod "$module"; done
/busybox mount -t 9p -o ro,trans=virtio,version=9p2000.L,cache=loose,msize=512000 host /host

[ ! -d /root ] || /busybox rmdir /root # The kernel creates it.
for path in /host/*; do
  [ -e "${path#/host}" ] || /busybox ln -s "$path" /
done

# Cover the files of the modules in $REMOVED_MODULES, which is separated by commas, so that nothing can load them.
: >/run/empty
for module in ${REMOVED_MODULES//,/ }; do /busybox mount -o bind /run/empty "$(/module-file "$module")"; done

# The kernel loads modules on demand, but too slowly for the tests' timeouts. Load the common ones now.
echo /modprobe >/proc/sys/kernel/modprobe
/modprobe --all crc32c_generic virtio_net veth bridge nf_conntrack_netlink nft_chain_nat nft_ct nft_nat nft_masq \
  nft_fib_inet nft_hash nft_numgen nft_reject_inet nft_fwd_netdev nft_limit nft_objref
[ -n "$REMOVED_MODULES" ] || /modprobe --all nft_socket nft_synproxy

/busybox ip link set lo up
/busybox ip link set eth0 up
/busybox ip address add 10.0.2.15/24 dev eth0

export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/run TMPDIR=/run
echo "guest kernel: $(/busybox uname -r)"
/bin/sh -e "$SCRIPT"
