package envoy

import (
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestPublishingKeepsRunningSupervisors(t *testing.T) {
	dir, program := t.TempDir(), filepath.Join(t.TempDir(), "fairlead")
	path := filepath.Join(dir, supervisorFile)
	must(t, os.Mkdir(path, 0o755)) // A container has restarted without the file.

	running := map[string]*os.File{}
	for _, version := range []string{"old", "new"} {
		must(t, os.WriteFile(program, []byte(version), 0o600))
		must(t, PublishSupervisor(program, dir))
		file, err := os.Open(path)
		must(t, err)
		t.Cleanup(func() { file.Close() })
		running[version] = file
	}

	must(t, UnpublishSupervisor(dir))
	must(t, os.Remove(dir)) // It must be empty.
	for version, file := range running {
		content, err := io.ReadAll(file)
		must(t, err)
		expectEqual(t, "the program", string(content), version)
	}
}
