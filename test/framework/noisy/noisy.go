// Package noisy plays a tenant that tries to exhaust the HTTP data plane of a shared address, for tests
// and benchmarks. All of its traffic is bounded, and goes to a fleet on the loopback interface.
package noisy

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strconv"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// The noisy tenant's clients have addresses of their own, because proxies limit each client.
const (
	idleClient = "127.0.0.66"
	busyClient = "127.0.0.67"
)

// Tenant is the noisy tenant. Its methods are safe for concurrent use.
type Tenant struct {
	*fleet.Tenant
	Hub *fleet.Cluster
	// Plain and TLS are the ports of the shared LoadBalancer on one proxy.
	Plain, TLS netip.AddrPort
	// Hostname belongs to an Ingress of the tenant that is already served.
	Hostname string
}

// SetQuota sets the Tenant's spec.quota.connections.
func (t *Tenant) SetQuota(ctx context.Context, connections int) error {
	tenant := &v1alpha1.Tenant{}
	tenant.Name = t.Name()
	patch := fmt.Appendf(nil, `{"spec":{"quota":{"connections":%d}}}`, connections)
	return t.Hub.API.Patch(ctx, tenant, client.RawPatch(client.Merge.Type(), patch))
}

var peakMemory = regexp.MustCompile(`VmHWM:\s+(\d+) kB`)

// PeakMemory returns the most resident memory that a process has had, in bytes.
func PeakMemory(pid int) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	match := peakMemory.FindSubmatch(status)
	if match == nil {
		return 0, fmt.Errorf("process %d has exited", pid)
	}
	kibibytes, err := strconv.ParseInt(string(match[1]), 10, 64)
	return kibibytes << 10, err
}
