package nftables

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"
)

func TestOpenConnectionsReportsMissingNamespace(t *testing.T) {
	if _, err := openConnections(filepath.Join(t.TempDir(), "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want %v", err, fs.ErrNotExist)
	}
}
