// Package address reserves, discovers and releases the static addresses of a cluster's API. It
// makes the decisions, and a Cloud makes the API calls.
//
// A new cluster needs these addresses for its DNS records and Services before its load balancers exist. Start at
// Manager.Reserve.
package address

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	corev1 "k8s.io/api/core/v1"
)

// OwnerTag marks the cloud resources that Reserve created. Its value is the infrastructure ID.
const OwnerTag = "fairlead-bootstrap"

// Scope says who can reach an address.
type Scope string

const (
	Public  Scope = "public"
	Private Scope = "private"
)

// Slot identifies one of a cluster's reservations. It holds one address, or one per subnet on AWS.
type Slot struct {
	Scope  Scope           `json:"scope"`
	Family corev1.IPFamily `json:"family"`
}

// ResourceName returns the name of the slot's cloud resources.
func (s Slot) ResourceName(infraID string) string {
	return fmt.Sprintf("%s-rsvd-%s-%s", infraID, s.Scope, strings.ToLower(string(s.Family)))
}

// Slots lists the addresses that the cluster's API needs: a private one for each IP family, and also a public one
// for each family if the cluster is published externally.
func Slots(c *cluster.Cluster) []Slot {
	var out []Slot
	for _, scope := range []Scope{Public, Private} {
		for _, family := range c.Families {
			if scope == Private || c.Publish == cluster.External {
				out = append(out, Slot{scope, family})
			}
		}
	}
	return out
}

// AllSlots returns every slot, including those of a publishing mode that the cluster had earlier.
func AllSlots() []Slot {
	return Slots(&cluster.Cluster{Publish: cluster.External, Families: []corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol}})
}

// Address is a static address, or the place for one that is not reserved yet.
type Address struct {
	Name string `json:"name,omitempty"`
	Slot
	// IP is the zero value if the address is not reserved.
	IP netip.Addr `json:"ip,omitzero"`
	// ID and Subnet are the IDs of the allocation or reservation and of its subnet on AWS.
	ID     string `json:"id,omitempty"`
	Subnet string `json:"subnet,omitempty"`
	// Exists is true if the cloud has the resource. A resource that has a Problem can lack an IP.
	Exists bool `json:"-"`
	// Owned is true if Reserve created the resource.
	Owned bool `json:"-"`
	// UsedBy names a resource that the address is attached to.
	UsedBy string `json:"usedBy,omitempty"`
	// Problem says why the address cannot serve the API or cannot be created, and how to fix that.
	Problem string `json:"-"`
}

func (a Address) String() string {
	s := a.Name
	if a.IP.IsValid() {
		s += " (" + a.IP.String() + ")"
	}
	if a.Subnet != "" {
		s += " in " + a.Subnet
	}
	return strings.TrimSpace(s)
}

// SetUser records a resource that uses the address. That is a Problem unless a Service controller
// manages the resource.
func (a *Address) SetUser(resource string, serviceController bool) {
	a.UsedBy = resource
	if !serviceController {
		a.Problem = fmt.Sprintf("it is in use by %s; detach it from that resource", resource)
	}
}

// Cloud stores the addresses of one cluster.
type Cloud interface {
	// Find is given an address with only Name and Slot. It returns a completed copy for each address
	// that the slot has or needs, and at least one.
	Find(context.Context, Address) ([]Address, error)
	// Create reserves an address that Find reported as absent, and sets its IP and ID.
	Create(context.Context, *Address) error
	// Delete releases an address that Find reported as owned and unused.
	Delete(context.Context, Address) error
}

// Action is what Reserve or Release did with an address, or would do in a dry run.
type Action string

const (
	Created   Action = "created"
	Unchanged Action = "unchanged"
	Deleted   Action = "deleted"
	// Kept means that Release did not delete the address, because Reserve did not create it.
	Kept Action = "kept"
)

// Change is one result of Reserve or Release.
type Change struct {
	Address
	Action Action `json:"action"`
}

// Manager applies the rules that are the same on all clouds.
type Manager struct {
	Cloud    Cloud
	InfraID  string
	DryRun   bool
	Progress *log.Logger
}

// Find returns the state of the slots, including absent and unsuitable addresses.
func (m *Manager) Find(ctx context.Context, slots []Slot) ([]Address, error) {
	var out []Address
	for _, slot := range slots {
		name := slot.ResourceName(m.InfraID)
		m.Progress.Printf("Looking up %s", name)
		found, err := m.Cloud.Find(ctx, Address{Name: name, Slot: slot})
		if err != nil {
			return nil, fmt.Errorf("failed to look up %s: %w", name, err)
		}
		out = append(out, found...)
	}
	return out, nil
}

// Discover returns the addresses of the slots. It fails if any is absent or unsuitable.
func (m *Manager) Discover(ctx context.Context, slots []Slot) ([]Address, error) {
	found, err := m.Find(ctx, slots)
	if err != nil {
		return nil, err
	}
	for i, a := range found {
		if a.Problem == "" && !a.IP.IsValid() {
			found[i].Problem = `it is not reserved; run "fairlead-bootstrap reserve"`
		}
	}
	if err := problems(found); err != nil {
		return nil, err
	}
	return found, nil
}

// Reserve reserves the static addresses that the cloud does not have yet for slots, such as "public IPv4". It keeps
// existing ones, so it can be repeated after a failure. It creates nothing if any address is unusable.
func (m *Manager) Reserve(ctx context.Context, slots []Slot) ([]Change, error) {
	found, err := m.Find(ctx, slots)
	if err != nil {
		return nil, err
	}
	for i, a := range found {
		if a.Problem == "" && a.Exists && !a.IP.IsValid() {
			found[i].Problem = `it exists but has no IP address; try again, or run "fairlead-bootstrap release" first`
		}
	}
	if err := problems(found); err != nil {
		return nil, err
	}
	var out []Change
	for _, a := range found {
		if a.Exists {
			out = append(out, Change{a, Unchanged})
			continue
		}
		if !m.DryRun {
			m.Progress.Printf("Reserving %s", a)
			if err := m.Cloud.Create(ctx, &a); err != nil {
				return nil, fmt.Errorf("failed to reserve %s: %w\nFix the cause and run the command again. It keeps the addresses that it has reserved so far", a, err)
			}
		}
		out = append(out, Change{a, Created})
	}
	return out, nil
}

// Release deletes the static cloud addresses that Reserve created for the load balancers of a cluster's API. It
// keeps addresses that were created otherwise, and deletes none if any of its own is in use.
func (m *Manager) Release(ctx context.Context, slots []Slot) ([]Change, error) {
	found, err := m.Find(ctx, slots)
	if err != nil {
		return nil, err
	}
	var inUse []error
	for _, a := range found {
		if !a.Exists && a.Subnet == "" && a.Problem != "" {
			m.Progress.Printf("Skipping %s: %s", a, a.Problem)
		}
		if a.Owned && a.UsedBy != "" {
			inUse = append(inUse, fmt.Errorf("cannot release %s: it is in use by %s; delete the Service or that resource first", a, a.UsedBy))
		}
	}
	if inUse != nil {
		return nil, errors.Join(inUse...)
	}
	var out []Change
	for _, a := range slices.DeleteFunc(found, func(a Address) bool { return !a.Exists }) {
		if !a.Owned {
			m.Progress.Printf("Keeping %s, because fairlead-bootstrap did not create it", a)
			out = append(out, Change{a, Kept})
			continue
		}
		if !m.DryRun {
			m.Progress.Printf("Releasing %s", a)
			if err := m.Cloud.Delete(ctx, a); err != nil {
				return nil, fmt.Errorf("failed to release %s: %w", a, err)
			}
		}
		out = append(out, Change{a, Deleted})
	}
	return out, nil
}

func problems(addresses []Address) error {
	var errs []error
	for _, a := range addresses {
		if a.Problem != "" {
			errs = append(errs, fmt.Errorf("cannot use %s: %s", a, a.Problem))
		}
	}
	return errors.Join(errs...)
}
