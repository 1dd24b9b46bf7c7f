#!/usr/bin/env bash
# Builds bin/kernel: Debian's Linux 6.1 and an initramfs for it. The kernel is extracted into the
# cache, and is not installed. To get a newer revision, delete that directory.
set -euo pipefail
cd "$(dirname "$0")/../../.."
export PATH=$PATH:/usr/sbin:/sbin
out=$PWD/bin/kernel cache=${XDG_CACHE_HOME:-$HOME/.cache}/fairlead/linux-6.1

hack/deps.sh qemu-system-x86_64 modprobe ip nft conntrack iptables ipset
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if [ ! -e "$cache/complete" ]; then
  apt-get -q -q update
  if ! package=$(apt-cache depends linux-image-amd64 | grep -om1 'linux-image-6\.1\..*-amd64'); then
    echo "apt does not offer Linux 6.1 as linux-image-amd64; run this test on Debian 12 for amd64" >&2
    exit 1
  fi
  echo "extracting $package into $cache"
  rm -rf "$cache"
  mkdir -p "$cache"
  (cd "$work" && apt-get -q -q download "$package" busybox-static)
  for deb in "$work"/*.deb; do dpkg-deb --extract "$deb" "$cache"; done
  depmod --basedir "$cache" "${package#linux-image-}"
  touch "$cache/complete"
fi
release=$(ls "$cache/lib/modules")

# The initramfs has only the modules that mount the host's files. The guest loads the others from there.
root=$work/root
mkdir -p "$out" "$root"/{dev,host,modules,proc,run,sys}
install test/simulated/kernel/init.sh "$root/init"
install "$cache/bin/busybox" "$root"
ln -s "$cache" "$root/kernel"
install /dev/stdin "$root/modprobe" <<'END'
#!/bin/sh
exec /sbin/modprobe --config /dev/null --dirname /kernel "$@"
END
install /dev/stdin "$root/module-file" <<'END'
#!/bin/sh
echo /kernel/lib/modules/*/"$(/busybox grep -o "^[^:]*/$1.ko" /kernel/lib/modules/*/modules.dep)"
END
modprobe --config /dev/null --dirname "$cache" --set-version "$release" --show-depends --all virtio_pci 9pnet_virtio 9p |
  awk '$1 == "insmod" && !seen[$2]++ {printf "%02d %s\n", NR, $2}' |
  while read -r order module; do cp "$module" "$root/modules/$order-${module##*/}"; done

(cd "$root" && find . | ./busybox cpio -o -H newc) >"$out/initramfs"
ln -sf "$cache/boot/vmlinuz-$release" "$out/vmlinuz"
