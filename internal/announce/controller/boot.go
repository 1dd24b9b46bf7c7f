package controller

import (
	"bytes"
	"os"
	"path/filepath"
)

// bootIDFile holds a random value that the kernel chooses at each boot.
const bootIDFile = "/proc/sys/kernel/random/boot_id"

// BootFile returns the path of the file which records that a proxy has been in service since its host booted.
// A restart of the process then needs neither the hub nor a peer.
//
// The file is in the runtime directory, which a reboot normally clears. It holds the kernel's boot ID, in case
// that directory is persistent.
func BootFile(runtimeDir, name string) string { return filepath.Join(runtimeDir, name+".boot") }

func (c *Controller) wasConfirmedSinceBoot() bool {
	if c.o.RuntimeDir == "" {
		return false
	}
	recorded, recordErr := os.ReadFile(BootFile(c.o.RuntimeDir, c.o.Name))
	current, currentErr := os.ReadFile(bootIDFile)
	return recordErr == nil && currentErr == nil && bytes.Equal(recorded, current)
}

// recordBoot writes the BootFile once the proxy no longer waits for a confirmation.
func (f *follower) recordBoot() {
	status := f.coordinator.Status()
	if f.bootRecorded || f.o.RuntimeDir == "" || status == nil || status.AwaitsConfirmation {
		return
	}
	f.bootRecorded = true

	if err := writeBootFile(f.o.RuntimeDir, f.o.Name); err != nil {
		f.o.Logger.Warn("failed to record the host's boot; after a restart, this proxy will wait for the hub or a peer", "err", err)
	}
}

func writeBootFile(runtimeDir, name string) error {
	id, err := os.ReadFile(bootIDFile)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(runtimeDir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(BootFile(runtimeDir, name), id, 0o600)
}
