package elb

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/sdk/provider"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	elbv1 "github.com/aws/aws-sdk-go-v2/service/elasticloadbalancing"
	elbv2 "github.com/aws/aws-sdk-go-v2/service/elasticloadbalancingv2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	// objectTag holds the namespace/name of the object that may manage a resource. Unlike the UID, it
	// survives "clusterctl move". The IAM policy allows changes only to resources with this tag.
	objectTag = "fairlead.dev/object"
	// ownerTag marks a load balancer that the provider created. It holds the object's original UID.
	ownerTag = "fairlead.dev/owner"
	// parentTag marks a target group that the provider created. It holds the load balancer's name.
	parentTag = "fairlead.dev/load-balancer"

	maxTagValue = 256
)

var errNoRegion = provider.Terminal("the AWS Region is unknown; set spec.region")

// request holds the state of one Provider call.
type request struct {
	provider.Ref
	config  Config
	spec    *api.CommonSpec
	aws     aws.Config
	http    countingClient
	account *account
	service service
	// name is the load balancer's name in AWS.
	name string
	// adopted is true if the user set spec.id, or the load balancer has no owner tag.
	adopted bool
	// lb is nil until find succeeds.
	lb *balancer
}

// countingClient counts the calls of one request, which are sequential.
type countingClient struct {
	next  aws.HTTPClient
	calls int
}

func (c *countingClient) Do(req *http.Request) (*http.Response, error) {
	c.calls++
	return c.next.Do(req)
}

// newRequest prepares one Provider call. It determines the load balancer's name, Region and credentials, and
// selects the API for a Network or a Classic Load Balancer. It returns provider.ErrNotFound if the ID is not the
// ARN of that type of load balancer.
func (p *Provider) newRequest(ctx context.Context, ref provider.Ref) (*request, error) {
	r := &request{Ref: ref, config: p.config, aws: p.config.AWS.Copy(), name: "fairlead-" + hash(20, ref.Owner)}
	nlb, isNetwork := ref.Object.(*api.AWSNetworkLoadBalancer)
	if isNetwork {
		r.spec = &nlb.Spec.CommonSpec
	} else if o, ok := ref.Object.(*api.AWSELBClassicLoadBalancer); ok {
		r.spec = &o.Spec
	} else {
		return nil, provider.Terminal("the AWS provider does not support %T", ref.Object)
	}
	r.adopted = r.spec.ID != "" && ref.Object.GetAnnotations()[contract.CreatedIDAnnotation] == ""
	// A recreated load balancer keeps the name in spec.id, so that it finds its target groups.
	var location arn.ARN
	if id := cmp.Or(ref.ID, r.spec.ID); id != "" {
		var ok bool
		location, r.name, ok = parseID(id, isNetwork)
		if !ok {
			return nil, provider.ErrNotFound
		}
	}
	region := cmp.Or(location.Region, r.spec.Region)
	if region == "" {
		c, err := r.awsCluster(ctx)
		if err != nil {
			return nil, err
		}
		region = cmp.Or(c.Spec.Region, r.aws.Region)
		if region == "" {
			return nil, errNoRegion
		}
	}
	r.aws.Region = region
	var err error
	if r.account, err = p.account(ctx, r); err != nil {
		return nil, err
	}
	// Another account would report the load balancer as missing, and it would be leaked.
	if location.AccountID != "" && location.AccountID != r.account.id {
		return nil, provider.Terminal("the load balancer is in AWS account %s, but the credentials are for account %s; correct spec.credentialRef", location.AccountID, r.account.id)
	}
	r.http.next = r.aws.HTTPClient
	r.aws.Credentials, r.aws.HTTPClient = r.account.credentials, &r.http
	if isNetwork {
		r.service = &networkService{r: r, spec: &nlb.Spec, api: elbv2.NewFromConfig(r.aws)}
	} else {
		r.service = &classicService{r: r, api: elbv1.NewFromConfig(r.aws)}
	}
	return r, nil
}

// parseID returns the parts of a load balancer's ARN, and its name. The resource is
// loadbalancer/net/NAME/ID for a Network Load Balancer, and loadbalancer/NAME for a Classic one.
func parseID(id string, isNetwork bool) (_ arn.ARN, name string, ok bool) {
	a, err := arn.Parse(id)
	parts := strings.Split(a.Resource, "/")
	switch {
	case err != nil || parts[0] != "loadbalancer" || len(parts) < 2:
		return a, "", false
	case isNetwork:
		return a, parts[len(parts)-2], len(parts) > 2
	}
	return a, parts[1], len(parts) == 2
}

// hash returns n hexadecimal digits that depend on all values.
func hash(n int, values ...any) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendln(nil, values...)))[:n]
}

func (r *request) objectName() string {
	name := r.Object.GetNamespace() + "/" + r.Object.GetName()
	return name[:min(len(name), maxTagValue)]
}

func (r *request) scheme() string {
	if r.lb != nil {
		return r.lb.scheme
	}
	return cmp.Or(r.spec.Scheme, api.SchemeInternal)
}

// tags returns the desired tags of a resource, with extra added.
func (r *request) tags(extra map[string]string) map[string]string {
	tags := map[string]string{objectTag: r.objectName()}
	for _, t := range r.spec.AdditionalTags {
		tags[t.Key] = t.Value
	}
	maps.Copy(tags, extra)
	return tags
}

// desiredNetwork validates the desired state, and returns its subnets and security groups. An empty
// list leaves the setting of an existing load balancer unchanged.
func (r *request) desiredNetwork(ctx context.Context) (network, error) {
	w := r.Desired
	if port := w.Endpoint.Port; port != 0 && !r.wantsPort(port) {
		return network{}, provider.Terminal("the endpoint uses port %d; add it to the LoadBalancer's spec.ports", port)
	}
	if w.HealthCheck != nil && w.HealthCheck.Type == clusterv1.HealthCheckNone {
		return network{}, provider.Terminal("AWS cannot disable health checks; change the LoadBalancer's spec.healthCheck.type")
	}
	if err := r.service.validate(); err != nil {
		return network{}, err
	}
	n := network{subnets: r.spec.Subnets, securityGroups: r.spec.SecurityGroups}
	if r.adopted || len(n.subnets) > 0 && len(n.securityGroups) > 0 {
		return n, nil
	}
	c, err := r.awsCluster(ctx)
	return n.withDefaults(c, r.scheme()), err
}

func (r *request) wantsPort(port int32) bool {
	return slices.ContainsFunc(r.Desired.Ports, func(p clusterv1.Port) bool { return p.Port == port })
}

// healthCheck is a health check within the limits of both types of load balancer.
type healthCheck struct {
	// protocol is TCP, HTTP or HTTPS. path is empty for TCP.
	protocol, path string
	// interval and timeout are in seconds.
	port, interval, timeout, healthy, unhealthy int32
	additionalCodes                             []int32
}

// newHealthCheck converts a LoadBalancer's health check for Elastic Load Balancing, and rounds its values to
// the nearest that AWS accepts. If c is nil, the targets get a TCP check.
func newHealthCheck(c *clusterv1.HealthCheck, targetPort int32) healthCheck {
	if c == nil {
		c = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}
	}
	seconds := func(d *metav1.Duration) int32 {
		if d == nil {
			return 0
		}
		return int32(math.Ceil(d.Seconds()))
	}
	h := healthCheck{
		protocol: string(c.Type), port: cmp.Or(c.Port, targetPort), interval: min(max(seconds(c.Interval), 5), 300),
		healthy: min(max(c.HealthyThreshold, 2), 10), unhealthy: min(max(c.UnhealthyThreshold, 2), 10),
	}
	h.timeout = min(max(seconds(c.Timeout), 2), h.interval-1, 60)
	if c.Type != clusterv1.HealthCheckTCP {
		h.path, h.additionalCodes = cmp.Or(c.Path, "/"), c.AdditionalStatusCodes
	}
	return h
}

// differs reports whether want is set and has other elements than have.
func differs(want, have []string) bool {
	return len(want) > 0 && !sets.New(want...).Equal(sets.New(have...))
}

// includes reports whether have contains all entries of want.
func includes(have, want map[string]string) bool {
	for k, v := range want {
		if got, ok := have[k]; !ok || got != v {
			return false
		}
	}
	return true
}

// keyValues converts a map to a list of one of the SDK's key-value types, sorted by key.
func keyValues[T any](m map[string]string, item func(key, value *string) T) []T {
	var out []T
	for _, k := range slices.Sorted(maps.Keys(m)) {
		out = append(out, item(&k, new(m[k])))
	}
	return out
}
