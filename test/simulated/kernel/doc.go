// Package kernel tests Fairlead on an old kernel, with and without its optional modules. It boots
// Debian's Linux 6.1 under QEMU's software emulation, so it needs no KVM. That kernel also has IPVS,
// VLANs and WireGuard, which the host's may lack.
//
// The guest has no disk. It sees the host's files at the same paths, and can write only to /run.
package kernel
