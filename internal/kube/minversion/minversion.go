// Package minversion defines the oldest versions that Fairlead supports.
package minversion

import (
	"context"
	"encoding/json"
	"fmt"

	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"
)

// The oldest supported versions. A test compares the charts with them.
const (
	// OldestHub is the first Kubernetes whose CRDs can use the CEL library "format".
	OldestHub = "1.32"
	// OldestTenant is the first Kubernetes with ValidatingAdmissionPolicy and ipMode by default.
	OldestTenant = "1.30"
	OldestHelm   = "3.14"
	// OldestLinux applies to the hosts of proxies.
	OldestLinux = "5.14"
	// OldestCiliumForEBPFRouting is the first Cilium that passes packets for any local address to the host.
	OldestCiliumForEBPFRouting = "1.18.2"
)

// Role is what a cluster is used for.
type Role string

// The roles of a cluster.
const (
	Hub    Role = "hub"
	Tenant Role = "tenant"
)

// CheckVersion fails if a Kubernetes version is too old for the role.
func (r Role) CheckVersion(kubernetes string) error {
	oldest := OldestTenant
	if r == Hub {
		oldest = OldestHub
	}
	if IsOlder(kubernetes, oldest) {
		return fmt.Errorf("a Fairlead %s needs Kubernetes %s or later, but the cluster runs %.64s", r, oldest, kubernetes)
	}
	return nil
}

// IsOlder reports whether actual is a version number below oldest. It ignores vendors' suffixes.
func IsOlder(actual, oldest string) bool {
	v, err := version.ParseGeneric(actual)
	return err == nil && v.LessThan(version.MustParseGeneric(oldest))
}

// ServerVersion returns a cluster's Kubernetes version, such as v1.32.3+k3s1.
func ServerVersion(ctx context.Context, cfg *rest.Config) (string, error) {
	// The default client for discovery has a timeout of its own.
	httpClient, err := rest.HTTPClientFor(cfg)
	if err != nil {
		return "", fmt.Errorf("creating client for %s: %w", cfg.Host, err)
	}
	d, err := discovery.NewDiscoveryClientForConfigAndClient(cfg, httpClient)
	if err != nil {
		return "", fmt.Errorf("creating client for %s: %w", cfg.Host, err)
	}

	body, err := d.RESTClient().Get().AbsPath("/version").Do(ctx).Raw()
	if err != nil {
		return "", fmt.Errorf("getting the server version of %s: %w", cfg.Host, err)
	}
	var info struct{ GitVersion string }
	if err := json.Unmarshal(body, &info); err != nil {
		return "", fmt.Errorf("parsing the server version of %s: %w", cfg.Host, err)
	}
	return info.GitVersion, nil
}
