#!/usr/bin/env bash
# Stands in for kubeadm on the test's nodes, so that they can run the guides' commands. The nodes need the settings in
# /etc/kubeadm.yaml, and kubeadm does not accept --control-plane-endpoint beside a configuration file.
set -euo pipefail
kubeadm=$(type -ap kubeadm | sed -n 2p)

case "$1 ${2:-}" in
"init --control-plane-endpoint")
  sed "/^kind: ClusterConfiguration/a controlPlaneEndpoint: \"$3\"" /etc/kubeadm.yaml >/run/kubeadm.yaml
  exec "$kubeadm" init --config /run/kubeadm.yaml "${@:4}"
  ;;
"init phase") exec "$kubeadm" "$@" --config /etc/kubeadm.yaml ;;
"join "*) exec "$kubeadm" "$@" --skip-phases=preflight ;;
esac
exec "$kubeadm" "$@"
