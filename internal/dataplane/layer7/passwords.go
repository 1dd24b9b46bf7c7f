package layer7

import (
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
)

// SetPasswords replaces the available password files. The map must not be modified afterwards.
func (d *Dataplane) SetPasswords(p map[lb.CertificateID]*lb.Passwords) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.passwords, d.certificatesChanged = p, true
	wake.Signal(d.stale)
}

// currentPasswords must be called after takeCertificates, so that no change is missed.
func (d *Dataplane) currentPasswords() map[lb.CertificateID]*lb.Passwords {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.passwords
}

// passwordProblems returns a problem for the first rule of r whose password file is missing or has no usable user.
// Such a rule refuses every password, and the problem tells the Route's owner why. An outdated file stays in use,
// but is a problem too, because the Route's status must not say that a revoked password is refused.
func passwordProblems(tenant lb.TenantID, r *lb.Route, files map[lb.CertificateID]*lb.Passwords) []lb.Problem {
	problem := func(reason, message string) []lb.Problem {
		route := lb.ObjectRef{Kind: lb.KindRoute, Namespace: string(tenant), Name: r.Name}
		return []lb.Problem{{Object: route, Reason: reason, Message: message}}
	}

	for _, h := range r.Hosts {
		for _, rule := range h.Rules {
			if rule.BasicAuth == nil {
				continue
			}
			file := files[lb.CertificateID{Tenant: tenant, Name: rule.BasicAuth.Credentials}]
			if file == nil {
				return problem("Pending", "a proxy has not received a password file; if this persists, contact the hub administrator")
			}
			if file.IsOlderThan(r.PasswordVersions[rule.BasicAuth.Credentials]) {
				return problem("Pending", "a proxy still uses the previous passwords; if this persists, contact the hub administrator")
			}
			if len(file.Hashes) == 0 {
				return problem("Invalid", "the password file has no user with a supported hash; create it with htpasswd -B")
			}
		}
	}
	return nil
}
