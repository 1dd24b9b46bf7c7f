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

// crdDir is the directory of CRDs within each Cluster API component.
const crdDir = "config/crd/bases"

// ClusterAPICRD returns the CRD of a Cluster API resource, such as "machines". It downloads the
// Cluster API module if it is not in the module cache.
func ClusterAPICRD(ctx context.Context, resource string) (*unstructured.Unstructured, error) {
	cmd := exec.CommandContext(ctx, "go", "mod", "download", "-json", clusterAPI)
	cmd.Dir, cmd.Stderr = os.TempDir(), os.Stderr // Run outside this module, which does not depend on Cluster API.
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("downloading %s: %w", clusterAPI, err)
	}
	var module struct{ Dir string }
	if err := json.Unmarshal(out, &module); err != nil {
		return nil, fmt.Errorf("downloading %s: %w", clusterAPI, err)
	}
	core, controlPlane := filepath.Join(module.Dir, "core"), filepath.Join(module.Dir, "controlplane", "kubeadm")
	b, err := os.ReadFile(filepath.Join(core, crdDir, "cluster.x-k8s.io_"+resource+".yaml"))
	if os.IsNotExist(err) {
		b, err = os.ReadFile(filepath.Join(controlPlane, crdDir, "controlplane.cluster.x-k8s.io_"+resource+".yaml"))
	}
	if err != nil {
		return nil, err
	}
	u := &unstructured.Unstructured{}
	if err := yaml.Unmarshal(b, &u.Object); err != nil {
		return nil, fmt.Errorf("parsing the %s CRD: %w", resource, err)
	}
	return u, nil
}
