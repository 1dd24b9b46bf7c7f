//go:build long

package upgrade

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path"
	"strings"

	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/testkit"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"
)

// installOld applies the old version's CRDs and RBAC roles. It does not delete objects that only
// the new version has.
func (s *fixture) installOld(ctx context.Context) error {
	root, err := testkit.ModuleRoot()
	if err != nil {
		return err
	}
	names, err := run(root, "git", "ls-tree", "--name-only", s.commit, "config/crd/", "config/rbac/hub/")
	if err != nil {
		return err
	}
	applied := 0
	for _, name := range strings.Fields(names) {
		if path.Ext(name) != ".yaml" || path.Base(name) == "kustomization.yaml" {
			continue
		}
		text, err := run(root, "git", "show", s.commit+":"+name)
		if err != nil {
			return err
		}
		for d := yaml.NewYAMLOrJSONDecoder(bytes.NewReader([]byte(text)), 4096); ; {
			u := &unstructured.Unstructured{}
			if err := d.Decode(&u.Object); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return err
			}
			if len(u.Object) == 0 || u.GetKind() == "" || strings.HasPrefix(u.GetAPIVersion(), "flowcontrol.apiserver.k8s.io/") {
				continue // The test hub does not use API Priority and Fairness.
			}
			if err := s.Hub.Apply(ctx, u); err != nil {
				return err
			}
			applied++
		}
	}
	if applied == 0 {
		return errors.New("the baseline commit has no CRDs or RBAC manifests")
	}
	return nil
}

// installNew applies the current CRDs and RBAC roles, which is the first step of an upgrade.
func (s *fixture) installNew(ctx context.Context) error {
	if err := crd.Install(ctx, s.Hub.RESTConfig()); err != nil {
		return err
	}
	return rbac.InstallHub(ctx, s.Hub.RESTConfig())
}
