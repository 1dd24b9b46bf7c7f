package testkit

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// checkStopped returns an error unless every thread of a process is stopped. SIGSTOP is delivered
// to one thread, and the others keep running until that thread is scheduled.
func checkStopped(pid int) error {
	files, err := filepath.Glob(filepath.Join("/proc", strconv.Itoa(pid), "task", "*", "stat"))
	if err != nil {
		return err
	}
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			continue // The thread has exited.
		}
		// The state follows the parenthesized command name, which can contain any character.
		if _, rest, _ := strings.Cut(string(text[strings.LastIndexByte(string(text), ')')+1:]), " "); !strings.HasPrefix(rest, "T") {
			return fmt.Errorf("thread %s has state %.1s", filepath.Base(filepath.Dir(f)), rest)
		}
	}
	return nil
}
