name: Start Debian
description: Starts the container "debian" with a copy of the checkout. The tests need root and the packages of Debian 12.
runs:
  using: composite
  steps:
  - uses: ./.github/actions/setup
  - name: Prepare the kernel
    shell: bash
    run: |
      sudo apt-get -qq update
      sudo apt-get -qq install --no-install-recommends "linux-modules-extra-$(uname -r)"
      sudo modprobe --all br_netfilter nf_conntrack overlay
      sudo swapoff --all
      sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0 fs.inotify.max_user_instances=8192
  # The tests' nodes create cgroups, and overlay mounts in /tmp, which therefore cannot be an overlay itself.
  - name: Start the container
    shell: bash
    run: |
      docker run --detach --name debian --init --privileged --cgroupns host --shm-size 2g \
        --sysctl net.ipv6.conf.lo.disable_ipv6=0 --volume /tmp --volume /src --workdir /src \
        --volume /lib/modules:/lib/modules:ro golang:1.27-bookworm sleep infinity
      docker cp /usr/local/bin/micromamba debian:/usr/local/bin
      docker cp . debian:/src
      docker exec debian sh -ec '
        chown -R root:root /src
        apt-get -qq update
        apt-get -qq install --no-install-recommends conntrack iproute2 kmod python3-venv xz-utils'
