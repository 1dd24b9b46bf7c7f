package translate

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// readyzTimeout matches the timeout of the API server's own etcd check. A server that responds
	// more slowly gets no traffic while the others are healthy.
	readyzTimeout = 2 * time.Second
	// readyzInterval is short enough to detect a hung API server within 6 seconds.
	readyzInterval = 1500 * time.Millisecond
)

// validateHealthCheck records a problem if c is invalid. An invalid health check is ignored
// entirely.
func (f *validator) validateHealthCheck(field string, c *clusterv1.HealthCheck) {
	if c == nil {
		return
	}
	if part, fix := healthCheckError(c); fix != "" {
		f.degrade(field+part, clusterv1.ReasonInvalid, "the health check is invalid, so targets are checked as if it were not set; %s", fix)
	}
}

// healthCheckError returns the first invalid field of c and its fix, or empty strings if c is
// valid.
func healthCheckError(c *clusterv1.HealthCheck) (field, fix string) {
	switch c.Type {
	case clusterv1.HealthCheckTCP, clusterv1.HealthCheckHTTP, clusterv1.HealthCheckHTTPS, clusterv1.HealthCheckNone:
	default:
		return ".type", "use TCP, HTTP, HTTPS or None"
	}
	switch {
	case c.Port < 0 || c.Port > 65535:
		return ".port", "use 1 to 65535"
	case c.Path != "" && !isValidPath(c.Path):
		return ".path", "use a path that starts with / and has only printable characters and no spaces"
	case c.Interval != nil && !inRange(c.Interval, 100*time.Millisecond, time.Hour):
		return ".interval", "use 100ms to 1h"
	case c.Timeout != nil && !inRange(c.Timeout, 10*time.Millisecond, time.Minute):
		return ".timeout", "use 10ms to 1m"
	case c.HealthyThreshold < 0 || c.HealthyThreshold > 100:
		return ".healthyThreshold", "use 1 to 100"
	case c.UnhealthyThreshold < 0 || c.UnhealthyThreshold > 100:
		return ".unhealthyThreshold", "use 1 to 100"
	case slices.ContainsFunc(c.AdditionalStatusCodes, func(s int32) bool { return s < 100 || s > 599 }):
		return ".additionalStatusCodes", "use 100 to 599"
	}
	return "", ""
}

// isValidPath reports whether p is a safe HTTP health check path. It rejects spaces and control
// characters so that tenants cannot inject headers or requests.
func isValidPath(p string) bool {
	return p[0] == '/' && len(p) <= 1024 && !strings.ContainsFunc(p, func(r rune) bool { return r <= ' ' || r >= 0x7f })
}

func validOrNil(c *clusterv1.HealthCheck) *clusterv1.HealthCheck {
	if c == nil {
		return nil
	}
	if _, fix := healthCheckError(c); fix != "" {
		return nil
	}
	return c
}

// effectiveCheck returns the health check for a target port. It prefers the LoadBalancer's check,
// then the TargetGroup's, then the class's. The default is /readyz for API servers and a TCP check
// otherwise. UDP and SCTP ports have no default, and inherit a TCP check only if it names a port.
// apiPort is the port of the targets' API servers, or 0 if they run none.
func effectiveCheck(p lb.Protocol, port, apiPort uint16, own, group, class *clusterv1.HealthCheck) lb.Check {
	if own != nil {
		return toCheck(own, port)
	}
	for _, c := range []*clusterv1.HealthCheck{group, class} {
		if c != nil && (p == lb.TCP || c.Type != clusterv1.HealthCheckTCP || c.Port != 0) {
			return toCheck(c, port)
		}
	}
	switch {
	case p != lb.TCP:
		return lb.Check{Kind: lb.CheckNone}
	case apiPort != 0:
		return toCheck(Readyz(), apiPort)
	}
	return toCheck(&clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}, port)
}

// ProbesDisabled reports whether a Service or LoadBalancer has turned the test connections to its ports off.
func ProbesDisabled(o metav1.Object) bool {
	return o.GetAnnotations()[v1alpha1.AnnotationProbes] == "false"
}

// skipProbes ends the test connections to a pool's port, including those of an inherited TCP check. Checks of
// other ports, such as kube-proxy's, do not reach the application.
func skipProbes(p *lb.Pool, own *clusterv1.HealthCheck) {
	p.NoProbes = true
	if own == nil && p.Check.Kind == lb.CheckTCP && p.Check.Port == p.Port {
		p.Check = lb.Check{Kind: lb.CheckNone}
	}
}

// forTenant returns c for the exclusive use of a tenant if it can have a Fallback, and otherwise c itself.
func forTenant(c lb.Check, namespace string) lb.Check {
	if c.Lenient || c.Kind == lb.CheckHTTP {
		c.Tenant = lb.TenantID(namespace)
	}
	return c
}

// apiServerPort returns the port on which the targets of l run the API server, or 0 if l is not for a control
// plane. It is 6443 if a TCP port forwards to that. Otherwise, only Machines are known to run an API server: the
// result is then the target of the endpoint's port, or else of the first TCP port. The default health check of
// all TCP ports of l requests /readyz on this port.
func apiServerPort(l *clusterv1.LoadBalancer) uint16 {
	if l.Spec.Role != clusterv1.RoleControlPlane {
		return 0
	}

	const standardPort = 6443
	var first, ofEndpoint int32
	for _, p := range Ports(l) {
		if protocol(p) != lb.TCP {
			continue
		}
		target := cmp.Or(p.TargetPort, p.Port)
		if target == standardPort {
			return standardPort
		}
		first = cmp.Or(first, target)
		if l.Spec.Endpoint != nil && l.Spec.Endpoint.Port == p.Port {
			ofEndpoint = target
		}
	}
	if targetKind(l) != kindMachine {
		return 0
	}
	return portNumber(cmp.Or(ofEndpoint, first))
}

// ControlPlaneCheck returns the default health check for all ports of l, or nil if its targets are
// not API servers. Every port follows the API server's readiness, because a port such as RKE2's 9345
// opens while its server is still joining, and the server would be sent its own join request.
func ControlPlaneCheck(l *clusterv1.LoadBalancer) *clusterv1.HealthCheck {
	port := apiServerPort(l)
	if port == 0 {
		return nil
	}

	check := Readyz()
	if len(l.Spec.Ports) > 1 {
		check.Port = int32(port)
	}
	return check
}

// Readyz returns the default health check for API servers, an HTTPS request for /readyz. A server
// also passes if it allows no anonymous requests, does not serve /readyz or throttles the request.
// Status 403 is not listed, because that is the answer of a server that is starting.
func Readyz() *clusterv1.HealthCheck {
	return &clusterv1.HealthCheck{
		Type: clusterv1.HealthCheckHTTPS, Path: "/readyz", AdditionalStatusCodes: []int32{401, 404, 429},
		Interval: &metav1.Duration{Duration: readyzInterval}, Timeout: &metav1.Duration{Duration: readyzTimeout},
		HealthyThreshold: lb.DefaultCheckRise, UnhealthyThreshold: lb.DefaultCheckFall,
	}
}

// isReadyz reports whether c is Readyz, apart from its port and timing. The agent of a management
// cluster spells that check out, and the proxies must treat it like the default.
func isReadyz(c *clusterv1.HealthCheck) bool {
	want := Readyz()
	return c.Type == want.Type && c.Path == want.Path && slices.Equal(c.AdditionalStatusCodes, want.AdditionalStatusCodes)
}

// ProviderHealthCheck returns the single health check that a provider uses for all ports. It
// prefers the LoadBalancer's check, then the class's check, and then Readyz if the targets are API
// servers. A nil result means a plain connection check.
func ProviderHealthCheck(l *clusterv1.LoadBalancer, class *clusterv1.HealthCheck) *clusterv1.HealthCheck {
	tcp := !slices.ContainsFunc(l.Spec.Ports, func(p clusterv1.Port) bool { return protocol(p) != lb.TCP })
	class = validOrNil(class)
	switch {
	case l.Spec.HealthCheck != nil:
		return l.Spec.HealthCheck
	case class != nil && (tcp || class.Type != clusterv1.HealthCheckTCP || class.Port != 0):
		return class
	case tcp:
		return ControlPlaneCheck(l)
	}
	return nil
}

// AppliesToTargetGroup reports whether a proxy's health check result belongs in the status of a
// TargetGroup. c is the group's health check, and reported names the check that the proxy ran. If c
// is set, results of other checks are excluded, because a Node that fails one Service's check is
// still healthy for other Services.
func AppliesToTargetGroup(c *clusterv1.HealthCheck, reported string) bool {
	c = validOrNil(c)
	kind, where, isProbe := strings.Cut(reported, ":")
	if c == nil || !isProbe {
		return true // Results that do not come from a probe, such as DNS lookup failures, always apply.
	}
	own := toCheck(c, 0)
	path := strings.TrimLeft(where, "0123456789")
	return own.String() == reported || c.Port == 0 && string(own.Kind) == kind && own.Path == path
}

// toCheck converts c to an lb.Check and applies defaults. port is used if c sets none.
func toCheck(c *clusterv1.HealthCheck, port uint16) lb.Check {
	if c.Type == clusterv1.HealthCheckNone {
		return lb.Check{Kind: lb.CheckNone}
	}
	out := lb.Check{
		Kind: lb.CheckKind(c.Type), Port: port,
		Interval: lb.DefaultCheckInterval, Timeout: lb.DefaultCheckTimeout, Rise: lb.DefaultCheckRise, Fall: lb.DefaultCheckFall,
	}
	if c.Port > 0 {
		out.Port = portNumber(c.Port)
	}
	if c.Interval != nil {
		out.Interval = c.Interval.Duration
	}
	if c.Timeout != nil {
		out.Timeout = c.Timeout.Duration
	}
	if c.HealthyThreshold > 0 {
		out.Rise = int(c.HealthyThreshold)
	}
	if c.UnhealthyThreshold > 0 {
		out.Fall = int(c.UnhealthyThreshold)
	}
	if out.Kind == lb.CheckTCP {
		return out
	}
	out.Path = c.Path
	if out.Path == "" {
		out.Path = "/"
	}
	if isReadyz(c) {
		out.Lenient = true // The proxies need more evidence than the status code to accept these answers.
		return out
	}
	alive := slices.Clone(c.AdditionalStatusCodes)
	slices.Sort(alive)
	var codes []string
	for _, s := range slices.Compact(alive) {
		codes = append(codes, strconv.Itoa(int(s)))
	}
	out.AdditionalStatusCodes = strings.Join(codes, ",")
	return out
}
