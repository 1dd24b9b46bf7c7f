package testkit

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// dropCapabilities removes capabilities from the calling thread's bounding set, so that programs
// started from this thread lack them even as root. The caller must lock the thread first and never
// unlock it, so that the runtime does not reuse it.
func dropCapabilities(capabilities []uintptr) error {
	for _, c := range capabilities {
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0); err != nil {
			return fmt.Errorf("dropping capability %d: %w", c, err)
		}
	}
	return nil
}
