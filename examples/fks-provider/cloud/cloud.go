package cloud

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"regexp"
	"sync"
)

// Options configures a Cloud.
type Options struct {
	// Addresses is the range of local addresses to allocate from, in ascending order.
	Addresses netip.Prefix
	// Port is used for control planes that do not request an endpoint. It defaults to 6443.
	Port uint16
	// File is the path of the state file. If it is empty, state is kept only in memory.
	File string
}

// ErrNotFound is returned when a control plane or resource does not exist.
var ErrNotFound = errors.New("not found")

// Spec is the desired state of a control plane.
type Spec struct {
	// Version is the Kubernetes version.
	Version string
	// Endpoint is the listen address. If it is zero, the cloud allocates an address and uses
	// Options.Port.
	Endpoint netip.AddrPort
	// Names lists additional DNS names and IP addresses for the serving certificate.
	Names []string
}

// ControlPlane is the current state of a control plane.
type ControlPlane struct {
	ID, Owner, Version string
	Endpoint           netip.AddrPort
	// CA is the PEM-encoded CA certificate, and Token is the administrator's bearer token.
	CA    []byte
	Token string
	// Running is true if the API server has been started.
	Running bool
}

// Resource is an infrastructure resource, such as a bastion host.
type Resource struct {
	ID, Owner string
	Endpoint  netip.AddrPort
}

// Cloud is the simulated cloud. Its methods are idempotent and safe for concurrent use. They look
// up a resource by their id argument or, if that is empty, by owner, a key that the caller chose
// when it created the resource.
type Cloud struct {
	options Options
	mu      sync.Mutex
	state   state
	servers map[string]*server
}

// state is the content of the state file.
type state struct {
	Number        int
	ControlPlanes map[string]*record
	Resources     map[string]*Resource
}

// record is the persisted form of a control plane.
type record struct {
	ID, Owner, Version string
	Endpoint           netip.AddrPort
	Identity           identity
}

// New returns a Cloud and starts the control planes in its state file. The caller must call Close.
func New(o Options) (*Cloud, error) {
	o.Port = cmp.Or(o.Port, 6443)
	c := &Cloud{options: o, servers: map[string]*server{}, state: state{ControlPlanes: map[string]*record{}, Resources: map[string]*Resource{}}}
	if o.File == "" {
		return c, nil
	}
	b, err := os.ReadFile(o.File)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the state file: %w", err)
	}
	if err := json.Unmarshal(b, &c.state); err != nil {
		return nil, fmt.Errorf("parsing state file %s: %w; repair it, or delete it to start with no state", o.File, err)
	}
	for _, r := range c.state.ControlPlanes {
		if err := c.run(r); err != nil {
			c.Close()
			return nil, err
		}
	}
	return c, nil
}

// begin locks c.mu, or returns an error if ctx has ended.
func (c *Cloud) begin(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c.mu.Lock()
	return nil
}

func (c *Cloud) find(id, owner string) *record {
	if id != "" {
		return c.state.ControlPlanes[id]
	}
	for _, r := range c.state.ControlPlanes {
		if r.Owner == owner {
			return r
		}
	}
	return nil
}

// ControlPlane returns the control plane with the given ID or owner, or ErrNotFound.
func (c *Cloud) ControlPlane(ctx context.Context, id, owner string) (ControlPlane, error) {
	if err := c.begin(ctx); err != nil {
		return ControlPlane{}, err
	}
	defer c.mu.Unlock()
	r := c.find(id, owner)
	if r == nil {
		return ControlPlane{}, ErrNotFound
	}
	return c.describe(r), nil
}

func (c *Cloud) describe(r *record) ControlPlane {
	return ControlPlane{ID: r.ID, Owner: r.Owner, Version: r.Version, Endpoint: r.Endpoint, CA: r.Identity.CA, Token: r.Identity.Token, Running: c.servers[r.ID] != nil}
}

var versionPattern = regexp.MustCompile(`^v[0-9]+\.[0-9]+\.[0-9]+$`)

// EnsureControlPlane creates a control plane for owner, or updates the Kubernetes version of the
// existing one. The listen address never changes after creation.
func (c *Cloud) EnsureControlPlane(ctx context.Context, id, owner string, s Spec) (ControlPlane, error) {
	if err := c.begin(ctx); err != nil {
		return ControlPlane{}, err
	}
	defer c.mu.Unlock()
	if !versionPattern.MatchString(s.Version) {
		return ControlPlane{}, fmt.Errorf("invalid version %q: use the form v1.37.0", s.Version)
	}
	r := c.find(id, owner)
	switch {
	case r == nil && id != "":
		return ControlPlane{}, ErrNotFound
	case r == nil:
		created, err := c.create(owner, s)
		if err != nil {
			return ControlPlane{}, err
		}
		r = created
	case r.Version == s.Version && c.servers[r.ID] != nil:
		return c.describe(r), nil
	}
	r.Version = s.Version
	if err := c.save(); err != nil {
		return ControlPlane{}, err
	}
	if server := c.servers[r.ID]; server != nil {
		server.setVersion(r.Version)
		return c.describe(r), nil
	}
	if err := c.run(r); err != nil {
		return ControlPlane{}, err
	}
	return c.describe(r), nil
}

// create records a new control plane without starting it. The caller must hold c.mu.
func (c *Cloud) create(owner string, s Spec) (*record, error) {
	at := s.Endpoint
	if !at.Addr().IsValid() {
		a, err := c.freeAddress()
		if err != nil {
			return nil, err
		}
		at = netip.AddrPortFrom(a, c.options.Port)
	}
	c.state.Number++
	id := fmt.Sprintf("fks-%d", c.state.Number)
	ident, err := newIdentity(id, append([]string{at.Addr().String()}, s.Names...))
	if err != nil {
		return nil, err
	}
	r := &record{ID: id, Owner: owner, Version: s.Version, Endpoint: at, Identity: ident}
	c.state.ControlPlanes[id] = r
	return r, nil
}

// run starts a control plane's API server. The caller must hold c.mu, except during New.
func (c *Cloud) run(r *record) error {
	s, err := serve(r)
	if err != nil {
		return fmt.Errorf("control plane %s: %w", r.ID, err)
	}
	c.servers[r.ID] = s
	return nil
}

// freeAddress returns the first unused address. The caller must hold c.mu.
func (c *Cloud) freeAddress() (netip.Addr, error) {
	used := map[netip.Addr]bool{}
	for _, r := range c.state.ControlPlanes {
		used[r.Endpoint.Addr()] = true
	}
	for _, p := range c.state.Resources {
		used[p.Endpoint.Addr()] = true
	}
	for a := c.options.Addresses.Addr(); a.IsValid() && c.options.Addresses.Contains(a); a = a.Next() {
		if !used[a] {
			return a, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("no free address in %s; configure a larger range", c.options.Addresses)
}

// DeleteControlPlane stops and deletes a control plane. It returns ErrNotFound if there is none.
func (c *Cloud) DeleteControlPlane(ctx context.Context, id, owner string) error {
	if err := c.begin(ctx); err != nil {
		return err
	}
	defer c.mu.Unlock()
	r := c.find(id, owner)
	if r == nil {
		return ErrNotFound
	}
	if s := c.servers[r.ID]; s != nil {
		s.close()
		delete(c.servers, r.ID)
	}
	delete(c.state.ControlPlanes, r.ID)
	return c.save()
}

// EnsureResource returns the resource, such as a bastion host, with the given ID or owner. If id is
// empty and the owner has no resource, it creates one.
func (c *Cloud) EnsureResource(ctx context.Context, id, owner string) (Resource, error) {
	if err := c.begin(ctx); err != nil {
		return Resource{}, err
	}
	defer c.mu.Unlock()
	if p := c.findResource(id, owner); p != nil {
		return *p, nil
	}
	if id != "" {
		return Resource{}, fmt.Errorf("resource %s: %w", id, ErrNotFound)
	}
	a, err := c.freeAddress()
	if err != nil {
		return Resource{}, err
	}
	c.state.Number++
	p := &Resource{ID: fmt.Sprintf("resource-%d", c.state.Number), Owner: owner, Endpoint: netip.AddrPortFrom(a, c.options.Port)}
	c.state.Resources[p.ID] = p
	return *p, c.save()
}

func (c *Cloud) findResource(id, owner string) *Resource {
	if id != "" {
		return c.state.Resources[id]
	}
	for _, p := range c.state.Resources {
		if p.Owner == owner {
			return p
		}
	}
	return nil
}

// DeleteResource deletes a resource. It returns ErrNotFound if there is none.
func (c *Cloud) DeleteResource(ctx context.Context, id, owner string) error {
	if err := c.begin(ctx); err != nil {
		return err
	}
	defer c.mu.Unlock()
	p := c.findResource(id, owner)
	if p == nil {
		return ErrNotFound
	}
	delete(c.state.Resources, p.ID)
	return c.save()
}

// save writes the state file. The caller must hold c.mu.
func (c *Cloud) save() error {
	if c.options.File == "" {
		return nil
	}
	b, err := json.Marshal(c.state)
	if err != nil {
		return fmt.Errorf("encoding the state file: %w", err)
	}
	next := c.options.File + ".next"
	if err := os.WriteFile(next, b, 0o600); err != nil {
		return fmt.Errorf("writing the state file: %w", err)
	}
	if err := os.Rename(next, c.options.File); err != nil {
		return fmt.Errorf("writing the state file: %w", err)
	}
	return nil
}

// Close stops all control planes. They remain in the state file.
func (c *Cloud) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, s := range c.servers {
		s.close()
		delete(c.servers, id)
	}
}
