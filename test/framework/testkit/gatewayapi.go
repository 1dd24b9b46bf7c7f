package testkit

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ApplyGatewayAPI installs or upgrades the CRDs of a Gateway API release, such as v1.2.1. channel is standard
// or experimental. It downloads the release unless the Go module cache has it.
func ApplyGatewayAPI(ctx context.Context, cfg *rest.Config, release, channel string) error {
	download := exec.CommandContext(ctx, "go", "mod", "download", "-json", "sigs.k8s.io/gateway-api@"+release)
	download.Dir = os.TempDir() // Leave go.sum alone.
	// The command fails for a module that needs a newer Go, but only after it has saved the archive.
	out, downloadErr := download.Output()
	var module struct{ Zip string }
	if err := json.Unmarshal(out, &module); err != nil || module.Zip == "" {
		return fmt.Errorf("downloading Gateway API %s: %w: %s", release, errors.Join(downloadErr, err), out)
	}
	archive, err := zip.OpenReader(module.Zip)
	if err != nil {
		return err
	}
	defer archive.Close()

	crds, err := fs.Sub(archive, path.Join("sigs.k8s.io/gateway-api@"+release, "config/crd", channel))
	if err != nil {
		return err
	}
	objects, err := readManifests(crds)
	if err != nil {
		return err
	}

	c, err := client.New(cfg, client.Options{})
	if err != nil {
		return err
	}
	var served []schema.GroupVersionKind
	for _, o := range objects {
		if o.GetKind() != "CustomResourceDefinition" || !strings.HasSuffix(o.GetName(), ".gateway.networking.k8s.io") {
			continue
		}
		served = append(served, servedKinds(o)...)
		err := c.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), client.FieldOwner("testkit"), client.ForceOwnership)
		if err != nil {
			return fmt.Errorf("applying CRD %s: %w", o.GetName(), err)
		}
	}
	return waitDiscovered(ctx, cfg, served)
}
