//go:build long

package install_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/testkit"
	"golang.org/x/sys/unix"
)

// unit holds the [Service] settings of a systemd unit. The last occurrence of a key wins.
type unit map[string]string

func readUnit(t *testing.T, name string) unit {
	t.Helper()
	_, section, _ := strings.Cut(string(readFile(t, "config/systemd/"+name)), "[Service]\n")
	section, _, _ = strings.Cut(section, "\n[")
	u := unit{}
	for line := range strings.Lines(section) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(key, "#") {
			u[key] = value
		}
	}
	return u
}

var capabilityByName = map[string]uintptr{
	"CAP_NET_ADMIN": unix.CAP_NET_ADMIN, "CAP_NET_BIND_SERVICE": unix.CAP_NET_BIND_SERVICE, "CAP_NET_RAW": unix.CAP_NET_RAW,
}

func (u unit) capabilities(t *testing.T, key string) (all []uintptr) {
	t.Helper()
	for _, name := range strings.Fields(u[key]) {
		c, ok := capabilityByName[name]
		if !ok {
			t.Fatalf("%s: unknown capability %s", key, name)
		}
		all = append(all, c)
	}
	return all
}

// plainHost simulates a host without Kubernetes. It has its own network namespace, a minimal root
// file system, and a fairlead user with an otherwise unused UID.
type plainHost struct {
	*netns.Namespace
	name, root string
	user       int
}

const fairleadUID = 64217

func newPlainHost(t *testing.T, name string, ns *netns.Namespace) *plainHost {
	t.Helper()
	h := &plainHost{Namespace: ns, name: name, root: t.TempDir(), user: fairleadUID}
	kubetest.Must(t, os.Chmod(h.root, 0o755))
	for _, dir := range []string{"proc", "sys", "tmp", "etc/fairlead", "usr/local/bin", "var/lib"} {
		kubetest.Must(t, os.MkdirAll(filepath.Join(h.root, dir), 0o755))
	}
	h.writeFile(t, "dev/null", nil, 0o644, 0) // Mount point for /dev/null.
	return h
}

// writeFile creates a file on the host, owned by root and the given group.
func (h *plainHost) writeFile(t *testing.T, path string, content []byte, mode os.FileMode, group int) {
	t.Helper()
	at := filepath.Join(h.root, path)
	for _, err := range []error{
		os.MkdirAll(filepath.Dir(at), 0o755), os.WriteFile(at, content, mode), os.Chown(at, 0, group), os.Chmod(at, mode),
	} {
		kubetest.Must(t, err)
	}
}

// start runs a unit like systemd would, with its environment file, user, umask,
// capabilities and state directory. It does not apply system call or address family filters.
func (h *plainHost) start(t *testing.T, u unit) *testkit.Process {
	t.Helper()
	environment := map[string]string{}
	file, err := os.ReadFile(filepath.Join(h.root, u["EnvironmentFile"]))
	kubetest.Must(t, err)
	defaults := strings.ReplaceAll(u["Environment"], "%H", h.name)
	for _, assignment := range strings.Fields(defaults + "\n" + string(file)) {
		key, value, _ := strings.Cut(assignment, "=")
		environment[key] = value
	}
	words := strings.Fields(u["ExecStart"])
	for i, w := range words {
		words[i] = regexp.MustCompile(`\$\{\w+\}`).ReplaceAllStringFunc(w, func(v string) string { return environment[v[2:len(v)-1]] })
	}
	id, state := h.uid(t, u), filepath.Join(h.root, "var/lib", u["StateDirectory"])
	for _, err := range []error{
		os.MkdirAll(state, 0o755), os.Chmod(state, os.FileMode(octal(t, u["StateDirectoryMode"]))), os.Chown(state, id, id),
	} {
		kubetest.Must(t, err)
	}
	return h.run(t, u, words...)
}

func (h *plainHost) uid(t *testing.T, u unit) int {
	t.Helper()
	id, ok := map[string]int{"": 0, "fairlead": h.user}[u["User"]]
	if !ok {
		t.Fatalf("the host has no user %s", u["User"])
	}
	return id
}

// run starts a command with the unit's user and sandbox settings.
func (h *plainHost) run(t *testing.T, u unit, words ...string) *testkit.Process {
	t.Helper()
	id := h.uid(t, u)
	c := sandbox{
		plainHost: h, umask: octal(t, u["UMask"]), state: "/var/lib/" + u["StateDirectory"],
		strict: u["ProtectSystem"] == "strict", noPrivileges: u["NoNewPrivileges"] == "yes",
	}
	command := testkit.Command{
		Name: strings.Join(words[:2], " "), Path: words[0], Args: words[1:], Host: c, Env: []string{"HOME=/", "KUBECONFIG="},
		Attributes: func(a *syscall.SysProcAttr) {
			a.Credential = &syscall.Credential{Uid: uint32(id), Gid: uint32(id)}
			a.AmbientCaps = u.capabilities(t, "AmbientCapabilities")
		},
	}
	_, bound := u["CapabilityBoundingSet"]
	allowed := u.capabilities(t, "CapabilityBoundingSet")
	for n := uintptr(0); bound && n <= unix.CAP_LAST_CAP; n++ {
		if !slices.Contains(allowed, n) {
			command.DropCapabilities = append(command.DropCapabilities, n)
		}
	}
	return kubetest.StartProcess(t, command)
}

func octal(t *testing.T, mode string) int {
	t.Helper()
	n, err := strconv.ParseUint(mode, 8, 32)
	kubetest.Must(t, err)
	return int(n)
}

// sandbox is the restricted environment in which a unit's process starts.
type sandbox struct {
	*plainHost
	umask int
	// state is the state directory, which stays writable with ProtectSystem=strict.
	state                string
	strict, noPrivileges bool
}

// Enter implements testkit.Host. It switches the calling thread to the host's network namespace,
// hostname and root directory.
func (c sandbox) Enter() error {
	if err := c.Namespace.Enter(); err != nil {
		return err
	}
	bind := func(what, at string) error {
		return unix.Mount(what, filepath.Join(c.root, at), "", unix.MS_BIND|unix.MS_REC, "")
	}
	steps := []func() error{
		func() error { return unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_FS | unix.CLONE_NEWUTS) },
		func() error { return unix.Sethostname([]byte(c.name)) },
		func() error { return unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "") },
		func() error { return bind(c.root, "/") },
		func() error { return bind("/proc", "/proc") },
		func() error { return bind("/sys", "/sys") },
		func() error { return bind("/dev/null", "/dev/null") },
		func() error { return unix.Mount("tmpfs", filepath.Join(c.root, "tmp"), "tmpfs", 0, "mode=1777") },
		func() error { return bind(filepath.Join(c.root, c.state), c.state) },
		func() error {
			if !c.strict {
				return nil
			}
			return unix.Mount("", c.root, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")
		},
		func() error { return unix.Chroot(c.root) },
		func() error { return unix.Chdir("/") },
	}
	for i, step := range steps {
		if err := step(); err != nil {
			return fmt.Errorf("step %d of entering host %s: %w", i, c.name, err)
		}
	}
	unix.Umask(c.umask) // After unsharing CLONE_FS, this affects only the calling thread.
	if c.noPrivileges {
		return unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	}
	return nil
}

// Dial implements testkit.Host.
func (c sandbox) Dial(ctx context.Context, d net.Dialer, network, address string) (net.Conn, error) {
	return c.Namespace.Dial(ctx, d, network, address)
}
