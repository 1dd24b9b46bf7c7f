package envoy

import (
	"os"
	"path/filepath"
	"syscall"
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

func TestSharedSocketDirAdmitsOnlyItsGroupAndKeepsRunningEnvoy(t *testing.T) {
	group := os.Getegid()
	if os.Geteuid() == 0 {
		group = UserID
	}
	_, dir := startServer(t, Options{}, &layer7.Config{})
	must(t, os.Chmod(dir, 0o755))

	path := filepath.Join(dir, xdsSocket)
	socket, err := listenForGroup(path, group)
	must(t, err)
	defer socket.Close()

	for name, mode := range map[string]os.FileMode{dir: os.ModeDir | 0o770, path: os.ModeSocket | 0o660} {
		info, err := os.Lstat(name)
		must(t, err)
		expectEqual(t, "mode of "+name, info.Mode(), mode)
		expectEqual(t, "group of "+name, info.Sys().(*syscall.Stat_t).Gid, group)
	}
	_, err = newAdmin(filepath.Join(dir, adminSocket)).listening(t.Context())
	must(t, err)
}
