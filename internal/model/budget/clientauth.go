package budget

import (
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// clientAuthBytes is for the routes that refuse clients, and for the host's own route table.
	clientAuthBytes = 4 * ruleBytes
	// parsedCopies multiplies the size of CA certificates and revocation lists, which each host parses.
	parsedCopies = 3
)

func verifiesClients(rule *lb.Rule) bool { return rule.ClientAuth.Usable() }

// clientAuth returns the cost of verifying the clients of v. All rules of a Route have the same settings.
func (m *measurer) clientAuth(v *lb.VirtualHost) cost {
	i := slices.IndexFunc(v.Rules, verifiesClients)
	if i < 0 {
		return cost{}
	}

	auth := v.Rules[i].ClientAuth
	c := cost{clientAuthBytes + parsedCopies*textBytes(auth.CABundle, auth.CRL) + textBytes(auth.ErrorURL), 2 * ruleTime}
	if auth.Subject != "" {
		c = c.plus(m.search(auth.Subject, lb.MaxHeaderBytes))
	}
	return c
}
