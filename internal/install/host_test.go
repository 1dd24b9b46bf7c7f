package install

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// testHost is a Host whose files are in a temporary directory, and whose commands are only recorded.
type testHost struct {
	*Host
	t        *testing.T
	commands []string
	// restarts is the output of each command. Only "systemctl show" uses it.
	restarts string
}

func newTestHost(t *testing.T, files map[string]string) *testHost {
	h := &testHost{t: t, restarts: "0"}
	h.Host = &Host{Name: "lb-1", Pool: "control-planes", Kubeconfig: []byte("new"), Progress: func(string) {}, root: t.TempDir()}
	h.run = func(_ context.Context, command ...string) (string, error) {
		h.commands = append(h.commands, strings.Join(command, " "))
		return h.restarts, nil
	}
	for path, content := range files {
		if err := h.write(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return h
}

func (h *testHost) read(path string) string {
	h.t.Helper()
	content, err := os.ReadFile(filepath.Join(h.root, path))
	if err != nil {
		h.t.Fatal(err)
	}
	return string(content)
}

// installUnit calls InstallUnit on a fake clock.
func (h *testHost) installUnit() (err error) {
	synctest.Test(h.t, func(t *testing.T) { err = h.InstallUnit(t.Context(), filepath.Join(h.root, "/download/fairlead")) })
	return err
}

func TestHostReportsProxyThatExits(t *testing.T) {
	h := newTestHost(t, map[string]string{"/run/systemd/system/other.service": "", "/download/fairlead": "program"})
	h.restarts = "2"

	if err := h.installUnit(); err == nil || !strings.Contains(err.Error(), "journalctl") {
		t.Errorf("got %v, want an error that names the journal", err)
	}
}

func TestHostKeepsZoneOfStaticPod(t *testing.T) {
	h := newTestHost(t, map[string]string{DefaultManifestDir + "/other.yaml": ""})

	for _, step := range []struct{ zone, want string }{{"a", "a"}, {"", "a"}, {"b", "b"}} {
		h.Zone = step.zone
		if err := h.InstallStaticPod(DefaultManifestDir, "fairlead:latest"); err != nil {
			t.Fatal(err)
		}
		manifest := h.read(filepath.Join(DefaultManifestDir, manifestName))
		if strings.Count(manifest, "--zone=") != 1 || !strings.Contains(manifest, "--zone="+step.want) {
			t.Errorf("after a join with the zone %q, the manifest does not have only the zone %q:\n%s", step.zone, step.want, manifest)
		}
	}
}

func TestHostInstallsUnitAndKeepsOtherSettings(t *testing.T) {
	h := newTestHost(t, map[string]string{
		"/run/systemd/system/other.service": "",
		"/download/fairlead":                "program",
		hostEnvironment:                     "POOL=edge\nZONE=a\nHTTP_DATAPLANE=envoy",
	})
	for range 2 {
		if err := h.installUnit(); err != nil {
			t.Fatal(err)
		}
	}

	if got, want := h.read(hostEnvironment), "ZONE=a\nHTTP_DATAPLANE=envoy\nNAME=\"lb-1\"\nPOOL=\"control-planes\"\n"; got != want {
		t.Errorf("the settings are %q, want %q", got, want)
	}
	for _, path := range []string{hostProgram, hostEnvironment, HostKubeconfig} {
		if !strings.Contains(h.read(hostUnit), path) {
			t.Errorf("the unit does not use %s", path)
		}
	}
	if h.read(hostProgram) != "program" || !slices.Contains(h.commands, "systemctl enable --quiet fairlead-proxy") {
		t.Errorf("the program was not installed and enabled; the commands were %q", h.commands)
	}
}

func TestHostInstallsStaticPod(t *testing.T) {
	h := newTestHost(t, map[string]string{DefaultManifestDir + "/other.yaml": ""})
	if err := h.InstallStaticPod(DefaultManifestDir, testImage); err != nil {
		t.Fatal(err)
	}

	var pod corev1.Pod
	if err := yaml.UnmarshalStrict([]byte(h.read(DefaultManifestDir+"/fairlead-proxy.yaml")), &pod); err != nil {
		t.Fatal(err)
	}
	container := pod.Spec.Containers[0]
	if container.Image != testImage {
		t.Errorf("the image is %s, want %s", container.Image, testImage)
	}
	for _, flag := range []string{"--name=lb-1", "--pool=control-planes", "--kubeconfig=" + HostKubeconfig} {
		if !slices.Contains(container.Args, flag) {
			t.Errorf("the arguments %q lack %s", container.Args, flag)
		}
	}
}

func TestHostRefusesProxyThatNothingWouldStart(t *testing.T) {
	h := newTestHost(t, nil)
	if err := h.InstallUnit(t.Context(), "fairlead"); err == nil || !strings.Contains(err.Error(), "does not run systemd") {
		t.Errorf("without systemd: %v", err)
	}
	if err := h.InstallStaticPod(DefaultManifestDir, testImage); err == nil || !strings.Contains(err.Error(), "--manifest-dir") {
		t.Errorf("without a kubelet: %v", err)
	}
}

func TestHostRefusesSecondProxy(t *testing.T) {
	manifest := filepath.Join(DefaultManifestDir, manifestName)
	h := newTestHost(t, map[string]string{"/run/systemd/system/other.service": "", manifest: "", enabledUnit: "", HostKubeconfig: "old"})

	if err := h.InstallUnit(t.Context(), "fairlead"); err == nil || !strings.Contains(err.Error(), manifest) {
		t.Errorf("beside a static Pod: %v", err)
	}
	if err := h.InstallStaticPod(DefaultManifestDir, testImage); err == nil || !strings.Contains(err.Error(), enabledUnit) {
		t.Errorf("beside a unit: %v", err)
	}
	if h.read(HostKubeconfig) != "old" {
		t.Error("the kubeconfig of the running proxy was replaced")
	}
}
