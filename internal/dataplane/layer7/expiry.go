package layer7

import (
	"crypto/x509"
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
	overdue := map[lb.CertificateID]*x509.Certificate{}
	for id, certificate := range config.Certificates {
		if leaf := c.ifOverdue(certificate); leaf != nil {
			overdue[id] = leaf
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
		if leaf := c.ifOverdue(b.ClientCertificate); leaf != nil && b.Route != "" {
			c.report(RouteRef(id.Tenant, b.Route), "the client certificate for the backends", leaf)
		}
	}
	return c.problems, c.next
}

// ifOverdue returns the leaf of a certificate that should have been renewed, or nil. certificate can be nil.
func (c *expiryCheck) ifOverdue(certificate *Certificate) *x509.Certificate {
	if certificate == nil || certificate.Parsed == nil || certificate.Parsed.Leaf == nil {
		return nil
	}

	leaf := certificate.Parsed.Leaf
	deadline := lb.RenewalDeadline(leaf)
	for _, change := range []time.Time{deadline, leaf.NotAfter} {
		if change.After(c.now) && (c.next.IsZero() || change.Before(c.next)) {
			c.next = change
		}
	}
	if c.now.Before(deadline) {
		return nil
	}
	return leaf
}

// checkRoute reports a Route if one of its listeners or hosts is served with an overdue certificate.
func (c *expiryCheck) checkRoute(a lb.Attachment, hosts []*lb.Host, overdue map[lb.CertificateID]*x509.Certificate) {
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
			leaf := overdue[id]
			switch {
			case leaf == nil:
			case !id.IsDefault():
				c.report(RouteRef(a.Tenant, a.Route.Name), "the certificate for "+describeHost(name), leaf)
			case leaf.VerifyHostname(name) == nil:
				c.report(RouteRef(a.Tenant, a.Route.Name), "the hub administrator's default certificate for "+name, leaf)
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
func (c *expiryCheck) report(route lb.ObjectRef, what string, leaf *x509.Certificate) {
	if c.reported[route] {
		return
	}
	c.reported[route] = true

	expiry := leaf.NotAfter.UTC().Format(time.RFC3339)
	problem := lb.Problem{
		Object:  route,
		Effect:  lb.Degraded,
		Reason:  "CertificateExpiring",
		Message: fmt.Sprintf("%s expires at %s; renew it in its Secret", what, expiry),
	}
	if !c.now.Before(leaf.NotAfter) {
		problem.Reason = "CertificateExpired"
		problem.Message = fmt.Sprintf("%s expired at %s, so TLS peers refuse it; renew it in its Secret", what, expiry)
	}
	c.problems = append(c.problems, problem)
}
