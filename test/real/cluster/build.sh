#!/usr/bin/env bash
# build.sh [OUT] builds the programs and images of the real-cluster tests in OUT or bin/cluster. It needs
# bin/image. Kubernetes comes from PATH if it is there, and otherwise from conda-forge.
set -euo pipefail
cd "$(dirname "$0")/../../.."
out=$PWD/${1:-bin/cluster}
root=$out/rootfs repo=test.invalid
export PATH=$PATH:/usr/sbin:/sbin CGO_ENABLED=0

hack/deps.sh containerd runc /usr/lib/cni/bridge iptables nft ip nginx

if ! type kubeadm kubelet kubectl kube-{apiserver,controller-manager,scheduler,proxy} &>/dev/null; then
  release=${KUBERNETES_VERSION:-1.34.3}
  prefix=${XDG_CACHE_HOME:-$HOME/.cache}/fairlead/kubernetes-$release
  if [ ! -e "$prefix/complete" ]; then
    if ! type micromamba &>/dev/null; then
      echo "Kubernetes not found: put the server binaries of release $release on PATH, or install micromamba" >&2
      exit 1
    fi
    echo "installing Kubernetes $release in $prefix"
    rm -rf "$prefix"
    micromamba create -y -q -p "$prefix" -c conda-forge kubernetes-{server,node,client}="$release"
    touch "$prefix/complete"
  fi
  PATH=$prefix/bin:$PATH
fi
version=$(kubeadm version -o short | grep -oE '^v[0-9.]+')

stamp=$({ type -P kubeadm; echo "$version"; cat test/real/cluster/{build.sh,testdata/nginx.conf,testpod/*} test/framework/kube/go.mod hack/thirdparty/envoy.sh; } | cksum)
[ "$(cat "$out/stamp" 2>/dev/null)" != "$stamp" ] || exit 0
echo "building the images of Kubernetes $version"
rm -rf "$out"
mkdir -p "$out"/{bin,node,control-plane}
echo -n "$version" >"$out/version"
for p in kubeadm kubelet kubectl; do ln -s "$(type -P $p)" "$out/bin/"; done

# add PROGRAM...: copies programs and their shared libraries into the next image. Some programs that
# ldd calls static still need the ELF loader.
add() {
  local loader p l
  loader=$(ldd /bin/sh | awk '$1 ~ /^\// {print $1}')
  install -D "$loader" "$root$loader"
  for p; do
    p=$(type -P "$p")
    install -Dt "$root/bin" "$p"
    for l in $(ldd "$p" 2>/dev/null | awk '/=> \// {print $3}'); do install -Dt "$root/lib" "$l"; done
  done
}

# pack FOLDER NAME TAG [FLAG...]: writes the next image.
pack() {
  tar -C "$root" -c . | bin/image -o "$out/$1/$2.tar" -tag "$repo/$2:$3" "${@:4}"
  rm -r "$root"
}

go build -ldflags=-s -o "$out/bin/testpod" ./test/real/cluster/testpod
add "$out/bin/testpod"
pack node pause 1 -entrypoint 'testpod pause' -user 65535
add "$out/bin/testpod"
pack node echo 1 -entrypoint 'testpod serve'

# Like the official image, this one serves port 80 by default. Its master process looks up the workers' account.
add nginx
install -Dt "$root/etc/nginx" test/real/cluster/testdata/nginx.conf
install -d -m 1777 "$root/tmp"
echo 'nginx:x:101:101::/:' >"$root/etc/passwd"
echo 'nginx:x:101:' >"$root/etc/group"
pack node nginx 1 -entrypoint 'nginx -c /etc/nginx/nginx.conf -e stderr'

add kube-proxy nft ip{,6}tables{,-save,-restore}
(cd / && tar -c usr/lib/*/xtables etc/protocols) | tar -C "$root" -x
cp "/lib/$(uname -m)-linux-gnu/libm.so.6" "$root/lib" # for the "statistic" match
mkdir "$root/usr/local"
ln -s /bin "$root/usr/local/bin"
pack node kube-proxy "$version"

add bin/envoy
pack node envoy 1

go build -C test/framework/kube -ldflags=-s -o "$root/bin/etcd-server" go.etcd.io/etcd/server/v3
add sh
install /dev/stdin "$root/bin/etcd" <<'END'
#!/bin/sh
# Older versions of kubeadm set flags that etcd no longer has.
for flag; do
  shift
  case $flag in --experimental-*) ;; *) set -- "$@" "$flag" ;; esac
done
exec /bin/etcd-server "$@"
END
pack control-plane etcd 3.7.0
for p in kube-{apiserver,controller-manager,scheduler}; do
  add $p
  pack control-plane $p "$version"
done
echo "$stamp" >"$out/stamp"
