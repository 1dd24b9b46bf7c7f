package envoy

import (
	"os"
	"path/filepath"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
)

// A compromised Envoy could otherwise make the proxy call any daemon of the host as root.
func TestAdminClientDoesNotFollowSymlink(t *testing.T) {
	_, dir := startServer(t, Options{}, &layer7.Config{})
	daemon, link := filepath.Join(dir, adminSocket), filepath.Join(dir, "link.sock")
	must(t, os.Symlink(daemon, link))

	_, err := newAdmin(daemon).listening(t.Context())
	must(t, err)
	if _, err := newAdmin(link).listening(t.Context()); err == nil {
		t.Error("the proxy sent a request through the link")
	}
}

// A compromised Envoy could replace such a file with a link to any other.
func TestProxyKeepsNoFileInSocketDir(t *testing.T) {
	dir := dirOfRunningEnvoy(t)
	readTraffic(t, dir, "other", fixedMetrics{counterFamily("envoy_route_sent", keyTag, "blue/removed", 100)})

	entries, err := os.ReadDir(dir)
	must(t, err)
	if len(entries) != 1 {
		t.Errorf("the directory has %v, want only the admin socket", entries)
	}
}
