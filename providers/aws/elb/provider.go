// Package elb implements provider.Provider with AWS Network Load Balancers and Classic Load
// Balancers.
//
// Each call reads the load balancer and compares it with the desired state. Describe reports the
// differences as drift, and Ensure applies them. Resource names are deterministic and tags are set
// at creation, so a call that was interrupted at any point can be repeated.
//
// Start at Provider.Ensure. A load balancer is adopted if it existed before and the user assigned it to the object.
// The provider then keeps the listeners that it came with.
package elb

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/sdk/provider"
	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/utils/lru"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// DefaultSettle is the recommended Config.Settle. A Network Load Balancer can send new connections
// to a target for about two minutes after its deregistration.
const DefaultSettle = 2 * time.Minute

// defaultDrainSeconds is how long connections to a deregistered target stay open.
const defaultDrainSeconds = 60

// Config configures a Provider.
type Config struct {
	// AWS holds the provider's own credentials and its default Region, which may be empty.
	AWS aws.Config
	// Reader and Mapper read AWSClusters, their identities, Secrets and Namespaces. Reader should be
	// uncached.
	Reader client.Reader
	Mapper meta.RESTMapper
	// IdentityNamespace contains the Secrets that AWSClusterStaticIdentities refer to.
	IdentityNamespace string
	// Settle is the minimum time between deregistering a target and reporting it as removed.
	Settle time.Duration
	// Resync is provider.Options.Resync.
	Resync time.Duration
}

// Provider manages both kinds of package api. IDs are ARNs. Errors that need a change by the user,
// such as a denied permission or an exceeded quota, are provider.Terminal.
type Provider struct {
	config Config
	// accounts caches an *account per set of credentials, to avoid calling STS in every reconcile.
	accounts *lru.Cache
	// budget is shared by both kinds, because AWS throttles calls per account.
	budget *provider.Budget
}

// New returns a Provider that is safe for concurrent use.
func New(c Config) *Provider {
	// SDK clients copy a BuildableClient. Freezing it lets all requests share one connection pool.
	if c.AWS.HTTPClient == nil {
		c.AWS.HTTPClient = awshttp.NewBuildableClient()
	}
	if b, ok := c.AWS.HTTPClient.(*awshttp.BuildableClient); ok {
		c.AWS.HTTPClient = b.Freeze()
	}
	return &Provider{config: c, accounts: lru.New(1024), budget: &provider.Budget{CallsPerSecond: 1.8}}
}

// Options returns the controller options for kind, which is an empty AWSNetworkLoadBalancer or
// AWSELBClassicLoadBalancer.
func (p *Provider) Options(kind provider.Object) provider.Options {
	return provider.Options{
		Kind: kind, Provider: p, Supports: provider.Supports{HealthCheck: true}, Settle: p.config.Settle,
		InfraClusters: []provider.InfraCluster{{GroupKind: awsClusterKind, CredentialField: "identityRef"}},
		Concurrent:    4, Resync: p.config.Resync, Budget: p.budget,
	}
}

// service is one of the two Elastic Load Balancing APIs, bound to a request. All methods except
// validate, observe, create and cleanUp use the result of the last observe.
type service interface {
	// validate rejects settings that this type of load balancer does not support.
	validate() error
	// observe reads the load balancer. It returns provider.ErrNotFound if there is none.
	observe(context.Context) (*balancer, error)
	create(context.Context, network) error
	// changes returns the steps that lead to the desired state, in order.
	changes(network) ([]change, error)
	// listenerChanges returns the steps that concern listeners. It fails if an adopted load balancer
	// has a listener on a desired port that the provider cannot use.
	listenerChanges() ([]change, error)
	// pools reads the registered targets.
	pools(context.Context) ([]pool, error)
	delete(context.Context) error
	// cleanUp deletes the resources that the provider created for the load balancer and that it no
	// longer uses.
	cleanUp(context.Context) error
}

// balancer is the observed state that both types of load balancer have.
type balancer struct {
	arn, dnsName, scheme, vpc string
	tags                      map[string]string
	// addresses lists the static IP addresses, and ports the listeners' ports.
	addresses []string
	ports     []int32
	// pending explains why AWS has not finished provisioning.
	pending string
}

// change is one difference between the observed and the desired state.
type change struct {
	// subject names the setting, such as "the subnets".
	subject string
	apply   func(context.Context) error
}

// step returns a change that makes one AWS call.
func step[In, Out, Option any](subject string, call func(context.Context, In, ...Option) (Out, error), in In) change {
	return change{subject, func(ctx context.Context) error {
		_, err := call(ctx, in)
		return err
	}}
}

// Describe implements provider.Provider.
func (p *Provider) Describe(ctx context.Context, ref provider.Ref) (_ provider.State, err error) {
	defer explain(&err)
	r, err := p.newRequest(ctx, ref)
	if err != nil {
		return provider.State{}, err
	}
	return r.describe(ctx)
}

// Ensure implements provider.Provider. It creates the AWS load balancer if none exists and no ID is recorded,
// applies the settings that differ from desired, and deletes target groups that are no longer used.
func (p *Provider) Ensure(ctx context.Context, desired provider.Desired) (_ provider.State, err error) {
	defer explain(&err)
	ref := desired.Ref
	ref.Desired = &desired
	r, err := p.newRequest(ctx, ref)
	if err != nil {
		return provider.State{}, err
	}
	if err = r.find(ctx); errors.Is(err, provider.ErrNotFound) && ref.ID == "" {
		err = r.create(ctx)
	}
	if err != nil {
		return provider.State{}, err
	}
	changes, err := r.plan(ctx)
	if err != nil {
		return provider.State{}, err
	}
	for _, c := range changes {
		if err := c.apply(ctx); err != nil {
			return provider.State{}, err
		}
	}
	state, err := r.describe(ctx)
	if err != nil {
		return provider.State{}, err
	}
	return state, r.service.cleanUp(ctx)
}

// Delete implements provider.Provider. It refuses to delete a load balancer without the provider's
// owner tag.
func (p *Provider) Delete(ctx context.Context, ref provider.Ref) (err error) {
	defer explain(&err)
	r, err := p.newRequest(ctx, ref)
	if errors.Is(err, errNoRegion) {
		return provider.ErrNotFound // Nothing can have been created without a Region.
	} else if err != nil {
		return err
	}
	switch err := r.find(ctx); {
	case errors.Is(err, provider.ErrNotFound):
		if err := r.service.cleanUp(ctx); err != nil {
			return err
		}
		return provider.ErrNotFound
	case err != nil:
		return err
	case r.lb.tags[ownerTag] == "":
		return provider.Terminal("load balancer %s has no tag %s, so the provider will not delete it; delete it in AWS, or remove this object's finalizer to keep it", r.name, ownerTag)
	}
	return r.service.delete(ctx)
}

// find reads the load balancer into r.lb, and checks that the Kubernetes object may manage it. The provider must
// have created it for that object, or the user must have tagged it with the object's name. Otherwise, anyone who
// can set spec.id could take over any load balancer in the account.
func (r *request) find(ctx context.Context) error {
	lb, err := r.service.observe(ctx)
	switch {
	case err != nil:
		return err
	case lb.tags[ownerTag] == r.Owner: // The ARN differs from the ID if the load balancer was recreated.
	case r.ID != "" && r.ID != lb.arn:
		return provider.ErrNotFound
	case lb.tags[objectTag] != r.objectName():
		return provider.Terminal("load balancer %s is not assigned to this object; to allow adoption, tag it with %s=%s", r.name, objectTag, r.objectName())
	}
	r.lb, r.adopted = lb, r.adopted || lb.tags[ownerTag] == ""
	return nil
}

// awsHostname matches the DNS names that AWS assigns to load balancers.
var awsHostname = regexp.MustCompile(`(?i)\.elb\.([a-z0-9-]+\.)?amazonaws\.com(\.cn)?$`)

// create creates the load balancer and reads it into r.lb. It refuses an endpoint that is a DNS name assigned by
// AWS, because the new load balancer would get another name and clients would not reach it.
func (r *request) create(ctx context.Context) error {
	if host := r.Desired.Endpoint.Host; awsHostname.MatchString(host) {
		return provider.Terminal("the endpoint %s belongs to another or a deleted load balancer, and a new one would get a different name; adopt the load balancer with spec.id, or use an endpoint in your own DNS zone", host)
	}
	n, err := r.desiredNetwork(ctx)
	switch {
	case err != nil:
		return err
	case len(n.subnets) == 0:
		return n.missing("spec.subnets", r.scheme()+" subnets")
	case len(n.securityGroups) == 0: // AWS cannot add the first group to a Network Load Balancer later.
		return n.missing("spec.securityGroups", "apiserver-lb security group")
	}
	if err := r.service.create(ctx, n); err != nil {
		return err
	}
	return r.find(ctx)
}

// plan returns the changes to r.lb, or an error if it cannot reach the desired state.
func (r *request) plan(ctx context.Context) ([]change, error) {
	if r.spec.Scheme != "" && r.spec.Scheme != r.lb.scheme {
		return nil, provider.Terminal("spec.scheme: AWS cannot change the scheme; set it to %s, or create another load balancer", r.lb.scheme)
	}
	if r.spec.Region != "" && r.spec.Region != r.aws.Region {
		return nil, provider.Terminal("spec.region: AWS cannot move a load balancer; set it to %s, or create another load balancer", r.aws.Region)
	}
	n, err := r.desiredNetwork(ctx)
	if err != nil {
		return nil, err
	}
	return r.service.changes(n)
}

// describe reads the load balancer and the health of its targets from AWS. If the request has a desired state, it
// also reports the endpoint, and lists the settings that differ in State.Drift.
func (r *request) describe(ctx context.Context) (provider.State, error) {
	before := r.http.calls
	if err := r.find(ctx); err != nil {
		return provider.State{}, err
	}
	pools, addresses, err := r.readTargets(ctx)
	if err != nil {
		return provider.State{}, err
	}
	s := provider.State{ID: r.lb.arn, Targets: targetStates(pools, addresses), Calls: r.http.calls - before}
	if r.Desired == nil {
		return s, nil
	}
	s.Endpoint, s.Pending = r.lb.endpoint(r.Desired)
	changes, err := r.plan(ctx)
	if err != nil { // Ensure reports the error. Failing here would also block target updates.
		s.Drift = []string{err.Error()}
	}
	for _, c := range changes {
		s.Drift = append(s.Drift, fmt.Sprintf("The configuration of %s in AWS differs from the spec; the provider is updating it.", c.subject))
	}
	return s, nil
}

// endpoint returns where the load balancer listens, or else why clients cannot use the desired
// endpoint. The name is withheld during provisioning, because resolvers would cache its absence.
func (b *balancer) endpoint(w *provider.Desired) (_ clusterv1.Endpoint, pending string) {
	host, e := w.Endpoint.Host, clusterv1.Endpoint{Host: b.dnsName, Port: w.Endpoint.Port}
	if e.Port == 0 && len(w.Ports) > 0 {
		e.Port = w.Ports[0].Port
	}
	switch {
	case b.pending != "":
		pending = b.pending
	case !slices.Contains(b.ports, e.Port):
		pending = fmt.Sprintf("The load balancer has no listener on port %d. See the Degraded condition.", e.Port)
	case isIP(host) && !slices.Contains(b.addresses, host):
		pending = fmt.Sprintf("The endpoint %s is not a static address of the load balancer. Correct the endpoint or spec.staticAddresses.", host)
	case isIP(host):
		e.Host = host
	case awsHostname.MatchString(host) && !strings.EqualFold(strings.TrimPrefix(host, "dualstack."), b.dnsName):
		pending = fmt.Sprintf("The endpoint %s belongs to another load balancer. Use %s, or correct spec.id.", host, b.dnsName)
	}
	if pending != "" {
		return clusterv1.Endpoint{}, pending
	}
	return e, ""
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}
