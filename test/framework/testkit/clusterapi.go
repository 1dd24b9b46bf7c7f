package testkit

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

const clusterAPI = "sigs.k8s.io/cluster-api@v1.14.2"

// ClusterAPICRD returns the CRD of a Cluster API resource, such as "machines".
func ClusterAPICRD(ctx context.Context, resource string) (*unstructured.Unstructured, error) {
	u, err := ModuleManifest(ctx, clusterAPI, "core/config/crd/bases/cluster.x-k8s.io_"+resource+".yaml")
	if os.IsNotExist(err) {
		return ModuleManifest(ctx, clusterAPI, "controlplane/kubeadm/config/crd/bases/controlplane.cluster.x-k8s.io_"+resource+".yaml")
	}
	return u, err
}

// ModuleDir returns the directory of a Go module, which is given as PATH@VERSION. It downloads the
// module if it is not in the module cache.
func ModuleDir(ctx context.Context, module string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", "mod", "download", "-json", module)
	cmd.Dir, cmd.Stderr = os.TempDir(), os.Stderr // Run outside this module, which does not depend on that one.
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("downloading %s: %w", module, err)
	}
	var downloaded struct{ Dir string }
	if err := json.Unmarshal(out, &downloaded); err != nil {
		return "", fmt.Errorf("downloading %s: %w", module, err)
	}
	return downloaded.Dir, nil
}

// ModuleManifest reads a YAML object from a Go module. See ModuleDir.
func ModuleManifest(ctx context.Context, module, path string) (*unstructured.Unstructured, error) {
	dir, err := ModuleDir(ctx, module)
	if err != nil {
		return nil, err
	}
	b, err := os.ReadFile(filepath.Join(dir, path))
	if err != nil {
		return nil, err
	}
	u := &unstructured.Unstructured{}
	if err := yaml.Unmarshal(b, &u.Object); err != nil {
		return nil, fmt.Errorf("parsing %s: %w", path, err)
	}
	return u, nil
}
