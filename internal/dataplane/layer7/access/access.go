// Package access decides whether to serve an HTTP request: it checks passwords, asks authenticators and
// limits clients. It runs in the proxy, and a data plane consults it for the rules that need it.
//
// Each tenant has its own bounded share of memory, processor time, connections and requests in progress.
// Within that share, the heaviest Route and client are the first to wait or to be refused.
//
// Start reading at Checker.Authenticate, and at Checker.Admit for rate and concurrency limits. An authenticator is a
// tenant's external service that approves each request, like the auth-url of ingress-nginx.
package access

import (
	"context"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Timeout limits one call of Authenticate.
const Timeout = time.Minute

// Policy is the part of a rule that Authenticate needs.
type Policy struct {
	Tenant   lb.TenantID
	Route    string
	Basic    *lb.BasicAuth    `json:",omitempty"`
	External *lb.ExternalAuth `json:",omitempty"`
	// Any allows a request that passes one check, or whose client is in Exempt.
	Any    bool           `json:",omitempty"`
	Exempt []netip.Prefix `json:",omitempty"`
}

// PolicyOf returns the policy of a rule that authenticates.
func PolicyOf(rule *lb.Rule) Policy {
	p := Policy{Tenant: rule.Tenant, Route: rule.Route, Basic: rule.BasicAuth, External: rule.ExternalAuth, Any: rule.SatisfyAny}
	if p.Any {
		p.Exempt = rule.Sources
	}
	return p
}

// Decision is the result of Authenticate.
type Decision struct {
	// Status is 0 if the request is allowed. Otherwise, the client gets it with Body.
	Status int
	Body   string
	// Reason explains a denial in the access log.
	Reason string
	// ResponseHeader is added to the response in both cases.
	ResponseHeader http.Header

	// User is the name that the password was checked for.
	User string
	// SetHeaders and RemoveHeaders change an allowed request. No name is in both.
	SetHeaders    http.Header
	RemoveHeaders []string
	// SetParams and RemoveParams change the query of an allowed request.
	SetParams    map[string]string
	RemoveParams []string
}

// Allowed reports whether the request can be served.
func (d Decision) Allowed() bool { return d.Status == 0 }

// Checker makes the decisions. It is safe for concurrent use.
type Checker struct {
	log    *slog.Logger
	config atomic.Pointer[snapshot]
	// hashing has an element for each hash that is being computed.
	hashing chan struct{}

	policies settingsCache[Policy]
	limits   settingsCache[Limits]

	mu      sync.Mutex
	tenants map[lb.TenantID]*tenant
}

// snapshot is a configuration with what Update derives from it.
type snapshot struct {
	*layer7.Config
	limited limitedPaths
}

// tenant holds what one tenant's requests share.
type tenant struct {
	passwords passwordChecker
	clients   clientTable
	// asking holds the requests to authenticators, and connections counts the sockets for them.
	asking      waitingRoom
	connections atomic.Int64
	transports  boundedCache[transportKey, *http.Transport]
	expressions boundedCache[string, *regexp.Regexp]
	steps       boundedCache[*lb.Host, []lb.Step]
	matching    timeBudget
	logs        rate.Sometimes
}

// NewChecker returns a Checker that knows no passwords and no authenticators.
func NewChecker(log *slog.Logger) *Checker {
	c := &Checker{log: log, hashing: make(chan struct{}, hashingThreads()), tenants: map[lb.TenantID]*tenant{}}
	c.config.Store(&snapshot{Config: &layer7.Config{}})
	return c
}

// Update gives the Checker a new configuration, in which it looks up password files, the endpoints of
// authenticators, and rules. It drops the caches and client counters of the tenants that no longer have rules.
func (c *Checker) Update(config *layer7.Config) {
	c.config.Store(&snapshot{Config: config, limited: c.config.Load().limited.updated(config)})

	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.tenants) == 0 {
		return
	}
	kept := map[lb.TenantID]*tenant{}
	for _, l := range config.Listeners {
		for _, h := range l.Hosts {
			for _, rule := range h.Rules {
				if t := c.tenants[rule.Tenant]; t != nil {
					kept[rule.Tenant] = t
				}
			}
		}
	}
	for _, t := range kept {
		t.steps.clear() // The cache must not keep replaced hosts in memory.
	}
	c.tenants = kept
}

// tenant returns the caches and budgets that a tenant's requests share, and creates them on first use.
func (c *Checker) tenant(id lb.TenantID) *tenant {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tenants[id] == nil {
		c.tenants[id] = &tenant{
			passwords: passwordChecker{timeBudget: newTimeBudget(), threads: c.hashing},
			matching:  newTimeBudget(),
			logs:      rate.Sometimes{Interval: 10 * time.Second},
		}
	}
	return c.tenants[id]
}

// Authenticate checks a request's password, asks the rule's authenticator, or both, as p requires. The result either
// denies the request, or lists the changes to make before forwarding it. Those include removing the client's own
// versions of headers that only the authenticator may set. It denies the request if anything fails.
func (c *Checker) Authenticate(ctx context.Context, p Policy, r Request) Decision {
	ctx = withUser(ctx, p.Route, r.Client)
	if p.External != nil { // A password has the shorter limit maxBudgetWait, and most need no timer at all.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, Timeout)
		defer cancel()
	}

	config := c.config.Load().Config
	check := &check{Request: r, policy: p, config: config, tenant: c.tenant(p.Tenant), log: c.log, listener: listenerAt(config, r.Local)}
	decision := check.decide(ctx)
	if decision.Allowed() && p.External != nil {
		trusted := slices.Concat(p.External.ResponseHeaders, decision.RemoveHeaders, slices.Collect(maps.Keys(decision.SetHeaders)))
		decision.RemoveHeaders = forgedHeaders(r.Header, trusted, decision.SetHeaders)
	}
	if !decision.Allowed() && decision.Reason == "" {
		decision.Reason = layer7.ReasonAuthenticatorDenied
	}
	decision.User = check.user
	return decision
}

// check is one call of Authenticate.
type check struct {
	Request
	policy Policy
	config *layer7.Config
	tenant *tenant
	log    *slog.Logger
	// listener is empty if it has been removed.
	listener *layer7.Listener
	// user is set once the password is known to be correct.
	user string
	// expanded counts the bytes that templates have produced.
	expanded int
}

// decide combines the password check and the authenticator. All configured checks must pass, unless Policy.Any is set
// (nginx's "satisfy any"). One passed check or an exempt client address is then enough.
func (c *check) decide(ctx context.Context) Decision {
	p := c.policy
	switch {
	case p.Any && contains(p.Exempt, c.Client):
		return Decision{}
	case p.Basic == nil && p.External == nil:
		return Decision{Status: http.StatusForbidden, Reason: layer7.ReasonAllowList}
	case p.Basic == nil:
		return c.askAuthenticator(ctx)
	}

	basic := c.checkPassword(ctx)
	settled := basic.Allowed() == p.Any
	if p.External == nil || settled {
		return basic
	}

	external := c.askAuthenticator(ctx)
	refused := external.Status == http.StatusUnauthorized || external.Status == http.StatusForbidden
	switch {
	case !p.Any || !refused:
		return external
	case basic.Status == http.StatusUnauthorized && p.External.SignInURL != "":
		return c.redirectToSignIn(http.Header{}) // As in ingress-nginx, that page replaces the password prompt too.
	}
	return basic // The client can still send a password.
}

// fail denies a request that could not be checked.
func (c *check) fail(status int, err error) Decision {
	c.tenant.logs.Do(func() {
		cause := layer7.WithoutQueries(err.Error())
		c.log.Warn("failed to authenticate a request", "tenant", c.policy.Tenant, "route", c.policy.Route, "err", cause)
	})
	if status == http.StatusServiceUnavailable {
		return Decision{Status: status, Reason: layer7.ReasonAuthenticationBusy}
	}
	return Decision{Status: status, Reason: layer7.ReasonAuthenticatorFailed}
}

func listenerAt(config *layer7.Config, local netip.AddrPort) *layer7.Listener {
	for _, l := range config.Listeners {
		if l.Bind == local || l.Bind.Addr().IsUnspecified() && l.Bind.Port() == local.Port() {
			return l
		}
	}
	return &layer7.Listener{}
}

func contains(ranges []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(a) })
}
