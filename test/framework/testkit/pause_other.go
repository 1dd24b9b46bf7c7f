//go:build !linux

package testkit

// checkStopped assumes that SIGSTOP has taken effect, because this platform has no /proc to check.
func checkStopped(int) error { return nil }
