package testkit

import (
	"os"
	"testing"
)

func TestStaleTempDirIsRemoved(t *testing.T) {
	root := t.TempDir()
	killed, err := newTempDir(root, "a")
	if err != nil {
		t.Fatal(err)
	}
	living, err := newTempDir(root, "b")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(killed.path); err != nil {
		t.Fatalf("directory was removed while in use: %v", err)
	}
	if err := killed.lock.Close(); err != nil { // Simulate the death of the owning process.
		t.Fatal(err)
	}
	next, err := newTempDir(root, "c")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(killed.path); !os.IsNotExist(err) {
		t.Errorf("stale directory was not removed: %v", err)
	}
	for _, d := range []*tempDir{living, next} {
		if err := d.remove(); err != nil {
			t.Error(err)
		}
	}
	left, err := os.ReadDir(root)
	if err != nil || len(left) > 0 {
		t.Errorf("got entries %v and error %v, want an empty directory", left, err)
	}
}
