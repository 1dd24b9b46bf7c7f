package install

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	staticpod "fairlead.dev/fairlead/config/static-pod"
	"fairlead.dev/fairlead/config/systemd"
	"fairlead.dev/fairlead/internal/util/backoff"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// HostKubeconfig is where the systemd unit and the static Pod expect the proxy's kubeconfig.
const HostKubeconfig = "/etc/fairlead/hub.kubeconfig"

// DefaultManifestDir is where kubeadm configures the kubelet to look for static Pods.
const DefaultManifestDir = "/etc/kubernetes/manifests"

// The other files of a proxy that systemd starts.
const (
	hostProgram     = "/usr/local/bin/fairlead"
	hostEnvironment = "/etc/fairlead/proxy.env"
	hostUnit        = "/etc/systemd/system/fairlead-proxy.service"
	hostGroups      = "/etc/sysusers.d/fairlead.conf"
	hostSysctls     = "/etc/sysctl.d/90-fairlead.conf"
)

// A host starts its proxy at boot if one of these files exists.
const (
	manifestName       = "fairlead-proxy.yaml"
	enabledUnit        = "/etc/systemd/system/multi-user.target.wants/fairlead-proxy.service"
	enabledBuiltinUnit = "/etc/systemd/system/multi-user.target.wants/fairlead-proxy-builtin.service"
)

// unitStartTime is long enough for a proxy to reject its settings, and for systemd to restart it.
const unitStartTime = 3 * time.Second

// Host installs a proxy that this host starts at boot, even while the hub is down. Its methods can be
// repeated, and need root. They change nothing if they refuse the host.
type Host struct {
	// Name and Pool are those of the join token. Zone may be empty.
	Name, Pool, Zone string
	// Kubeconfig is the content of HostKubeconfig.
	Kubeconfig []byte
	// Progress receives a sentence for each step.
	Progress func(string)

	// root is prepended to all paths, and run executes a command. Tests replace them.
	root string
	run  func(ctx context.Context, command ...string) (output string, _ error)
}

// InstallStaticPod writes the proxy's manifest into the kubelet's staticPodPath, which must exist. The kubelet
// then starts the proxy, or restarts it if the manifest has changed. If h.Zone is empty, the proxy keeps its zone.
func (h *Host) InstallStaticPod(manifestDir, image string) error {
	if _, err := os.Stat(filepath.Join(h.root, manifestDir)); err != nil {
		return fmt.Errorf("finding the directory for static Pods: %w; set --manifest-dir to the kubelet's staticPodPath", err)
	}
	if err := h.refuseSecondProxy(enabledUnit, enabledBuiltinUnit); err != nil {
		return err
	}
	pod, err := staticpod.Proxy()
	if err != nil {
		return err
	}

	path := filepath.Join(manifestDir, manifestName)
	container := &pod.Spec.Containers[0]
	container.Image = image
	container.Args = append(container.Args, "--name="+h.Name, "--pool="+h.Pool)
	if zone := cmp.Or(h.Zone, h.staticPodZone(path)); zone != "" {
		container.Args = append(container.Args, "--zone="+zone)
	}
	manifest, err := yaml.Marshal(pod)
	if err != nil {
		return err
	}

	if err := h.write(HostKubeconfig, h.Kubeconfig, 0o600); err != nil {
		return err
	}
	return h.write(path, manifest, 0o600)
}

// staticPodZone returns the zone in the manifest at path. It returns "" if the manifest is missing or invalid,
// because the kubelet then runs no proxy, and a join must be able to replace the file.
func (h *Host) staticPodZone(path string) string {
	manifest, err := os.ReadFile(filepath.Join(h.root, path))
	if err != nil {
		return ""
	}
	var pod corev1.Pod
	if err := yaml.Unmarshal(manifest, &pod); err != nil {
		return ""
	}

	for _, container := range pod.Spec.Containers {
		for _, arg := range container.Args {
			if zone, found := strings.CutPrefix(arg, "--zone="); found {
				return zone
			}
		}
	}
	return ""
}

// InstallUnit copies program to /usr/local/bin, writes the unit with its group and settings, turns IPv4
// forwarding on, and starts or restarts the proxy. It keeps the other settings in /etc/fairlead/proxy.env.
func (h *Host) InstallUnit(ctx context.Context, program string) error {
	if _, err := os.Stat(filepath.Join(h.root, "/run/systemd/system")); err != nil {
		return errors.New("this host does not run systemd; on a Kubernetes node, use --install=static-pod")
	}
	if err := h.refuseSecondProxy(filepath.Join(DefaultManifestDir, manifestName), enabledBuiltinUnit); err != nil {
		return err
	}
	binary, err := os.ReadFile(program)
	if err != nil {
		return fmt.Errorf("reading this program: %w", err)
	}
	environment, err := h.environment()
	if err != nil {
		return err
	}

	for _, f := range []struct {
		path    string
		content []byte
		mode    fs.FileMode
	}{
		{HostKubeconfig, h.Kubeconfig, 0o600},
		{hostProgram, binary, 0o755},
		{hostEnvironment, environment, 0o644},
		{hostGroups, []byte("# Members can connect through tunnels, so add no user.\ng fairlead-proxy -\n"), 0o644},
		{hostSysctls, []byte("# The Fairlead proxy forwards packets in the kernel.\nnet.ipv4.ip_forward = 1\n"), 0o644},
		{hostUnit, []byte(systemd.ProxyUnit()), 0o644},
	} {
		if err := h.write(f.path, f.content, f.mode); err != nil {
			return err
		}
	}

	for _, command := range [][]string{
		{"systemd-sysusers", hostGroups},
		{"sysctl", "--quiet", "--load", hostSysctls},
		{"systemctl", "daemon-reload"},
		{"systemctl", "enable", "--quiet", "fairlead-proxy"},
		{"systemctl", "restart", "fairlead-proxy"},
	} {
		if _, err := h.execute(ctx, command...); err != nil {
			return err
		}
	}
	if err := h.checkUnitKeepsRunning(ctx); err != nil {
		return err
	}
	h.Progress("Started the unit fairlead-proxy")
	return nil
}

// checkUnitKeepsRunning returns an error if the proxy exits right after its start, which "systemctl restart"
// reports as a success.
func (h *Host) checkUnitKeepsRunning(ctx context.Context) error {
	backoff.Sleep(ctx, unitStartTime)
	restarts, err := h.execute(ctx, "systemctl", "show", "--property=NRestarts", "--value", "fairlead-proxy")
	if err != nil {
		return err
	}
	if restarts != "0" {
		return fmt.Errorf("the proxy exited after its start; read the cause with journalctl -u fairlead-proxy, and check %s", hostEnvironment)
	}
	return nil
}

// refuseSecondProxy returns an error if one of the files exists. Two proxies cannot share a host.
func (h *Host) refuseSecondProxy(paths ...string) error {
	for _, path := range paths {
		if _, err := os.Lstat(filepath.Join(h.root, path)); err == nil {
			return fmt.Errorf("%s already starts a proxy on this host; stop that proxy and remove the file, or omit --install", path)
		}
	}
	return nil
}

// environment returns the content of the unit's EnvironmentFile with this proxy's settings.
func (h *Host) environment() ([]byte, error) {
	previous, err := os.ReadFile(filepath.Join(h.root, hostEnvironment))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	settings := map[string]string{"NAME": h.Name, "POOL": h.Pool, "ZONE": h.Zone}

	var out bytes.Buffer
	for line := range strings.Lines(string(previous)) {
		if key, _, _ := strings.Cut(line, "="); settings[key] == "" {
			fmt.Fprintln(&out, strings.TrimSuffix(line, "\n"))
		}
	}
	for _, key := range []string{"NAME", "POOL", "ZONE"} {
		if settings[key] != "" {
			fmt.Fprintf(&out, "%s=%q\n", key, settings[key])
		}
	}
	return out.Bytes(), nil
}

// write replaces a file atomically, unless it already has the content. The temporary file's name starts with
// a dot, so that the kubelet ignores it.
func (h *Host) write(path string, content []byte, mode fs.FileMode) error {
	target := filepath.Join(h.root, path)
	if previous, err := os.ReadFile(target); err == nil && bytes.Equal(previous, content) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
		return err
	}

	temporary, err := os.CreateTemp(filepath.Dir(target), ".fairlead")
	if err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	defer os.Remove(temporary.Name())
	_, err = temporary.Write(content)
	err = errors.Join(err, temporary.Chmod(mode), temporary.Sync(), temporary.Close())
	if err == nil {
		err = os.Rename(temporary.Name(), target)
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	h.Progress("Wrote " + path)
	return nil
}

// execute runs a command, and returns its output without surrounding white space.
func (h *Host) execute(ctx context.Context, command ...string) (string, error) {
	if h.run != nil {
		return h.run(ctx, command...)
	}
	output, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput()
	output = bytes.TrimSpace(output)
	if err != nil {
		return "", fmt.Errorf("running %s: %w: %s", strings.Join(command, " "), err, output)
	}
	return string(output), nil
}
