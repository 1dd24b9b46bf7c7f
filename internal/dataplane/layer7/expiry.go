package layer7

import (
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// expiryCheck finds the Routes whose certificates have expired, or will soon.
type expiryCheck struct {
	now      time.Time
	problems []lb.Problem
	reported map[lb.ObjectRef]bool
	// next is when a certificate next changes its state, or zero.
	next time.Time
}

// expiryProblems returns one warning for each Route that uses such a certificate, and when the result changes.
// attached holds the Routes of each listener.
func expiryProblems(config *Config, attached map[lb.FrontendID][]lb.Attachment, now time.Time) ([]lb.Problem, time.Time) {
	c := &expiryCheck{now: now, reported: map[lb.ObjectRef]bool{}}
	overdue := map[lb.CertificateID]*Certificate{}
	for id, certificate := range config.Certificates {
		if c.isOverdue(certificate) {
			overdue[id] = certificate
		}
	}

	for _, l := range config.Listeners {
		if !l.TLS || len(overdue) == 0 {
			continue
		}
		for _, a := range attached[l.ID] {
			c.checkRoute(a, l.Hosts, overdue)
		}
	}
	for id, b := range config.Backends {
		if c.isOverdue(b.ClientCertificate) && b.Route != "" {
			c.report(RouteRef(id.Tenant, b.Route), "the client certificate for the backends", b.ClientCertificate.Expiry())
		}
	}
	return c.problems, c.next
}

// isOverdue reports whether a certificate should have been renewed. certificate can be nil.
func (c *expiryCheck) isOverdue(certificate *Certificate) bool {
	if certificate == nil || certificate.Parsed == nil || certificate.Parsed.Leaf == nil {
		return false
	}

	expiry := certificate.Expiry()
	for _, change := range []time.Time{expiry.RenewalDeadline, expiry.NotAfter} {
		if change.After(c.now) && (c.next.IsZero() || change.Before(c.next)) {
			c.next = change
		}
	}
	return !c.now.Before(expiry.RenewalDeadline)
}

// checkRoute reports a Route if one of its listeners or hosts is served with an overdue certificate.
func (c *expiryCheck) checkRoute(a lb.Attachment, hosts []*lb.Host, overdue map[lb.CertificateID]*Certificate) {
	var names []string
	for _, l := range a.Route.Listeners {
		names = append(names, l.Hostname)
	}
	for _, v := range a.Route.Hosts {
		if v.Listener == (lb.ListenerID{}) { // Otherwise, the certificate belongs to the Route with the listener.
			names = append(names, v.Name)
		}
	}

	for _, name := range names {
		h := lb.FindHost(hosts, name)
		if h == nil || h.Name != name || h.Tenant != a.Tenant {
			continue
		}
		for _, id := range h.Certificates() {
			certificate := overdue[id]
			switch {
			case certificate == nil:
			case !id.IsDefault():
				c.report(RouteRef(a.Tenant, a.Route.Name), "the certificate for "+describeHost(name), certificate.Expiry())
			case certificate.Parsed.Leaf.VerifyHostname(name) == nil:
				c.report(RouteRef(a.Tenant, a.Route.Name), "the hub administrator's default certificate for "+name, certificate.Expiry())
			}
		}
	}
}

func describeHost(name string) string {
	if name == "" {
		return "all hostnames"
	}
	return name
}

// report adds the first problem of a Route. what names the certificate.
func (c *expiryCheck) report(route lb.ObjectRef, what string, expiry lb.Expiry) {
	if c.reported[route] {
		return
	}
	c.reported[route] = true

	if expiry.Intermediate {
		what = "the intermediate CA in the chain of " + what
	}
	date := expiry.NotAfter.UTC().Format(time.RFC3339)
	problem := lb.Problem{
		Object:  route,
		Effect:  lb.Degraded,
		Reason:  "CertificateExpiring",
		Message: fmt.Sprintf("%s expires at %s; renew it in its Secret", what, date),
	}
	if !c.now.Before(expiry.NotAfter) {
		problem.Reason = "CertificateExpired"
		problem.Message = fmt.Sprintf("%s expired at %s, so TLS peers refuse it; renew it in its Secret", what, date)
	}
	c.problems = append(c.problems, problem)
}
