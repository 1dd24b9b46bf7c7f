package layer7

import (
	"fairlead.dev/fairlead/internal/model/lb"
)

// closedRoute is the result of lb.Route.ForUnknownClients.
type closedRoute struct {
	route  *lb.Route
	effect lb.UnknownClientEffect
}

// routeCloser adapts the Routes of one Config to the frontends that do not know their clients. It reuses
// the results for the previous Config, so that unchanged hosts keep their pointers.
type routeCloser struct {
	previous, current map[*lb.Route]closedRoute
	// problems has one entry for each affected Route.
	problems []lb.Problem
}

// routesFor returns the Routes as f must serve them. They differ from routes only if f cannot see the addresses of
// its clients, for example behind an external load balancer. See closeRoute.
func (c *routeCloser) routesFor(f *lb.Frontend, routes []lb.Attachment) []lb.Attachment {
	if f.ClientUnknown == "" {
		return routes
	}

	out := make([]lb.Attachment, len(routes))
	for i, a := range routes {
		out[i] = lb.Attachment{Tenant: a.Tenant, Route: c.closeRoute(a, f.ClientUnknown)}
	}
	return out
}

// closeRoute returns the variant of a Route for a frontend that cannot see client addresses, in which restrictions by
// address fail closed. It records one problem that tells the Route's owner the effect and its cause.
func (c *routeCloser) closeRoute(a lb.Attachment, cause string) *lb.Route {
	if closed, ok := c.current[a.Route]; ok {
		return closed.route
	}

	closed, ok := c.previous[a.Route]
	if !ok {
		closed.route, closed.effect = a.Route.ForUnknownClients()
	}
	c.current[a.Route] = closed

	problem := lb.Problem{Object: RouteRef(a.Tenant, a.Route.Name), Effect: lb.Degraded, Reason: "NotSupported"}
	switch closed.effect {
	case lb.NoEffect:
		return closed.route
	case lb.LimitsShared:
		problem.Message = "clients share their limits"
	case lb.AuthenticationRequired:
		problem.Message = "allowed clients must authenticate too"
	case lb.RequestsRefused:
		problem.Reason = "AllClientsBlocked"
		problem.Message = "restrictions by address refuse all requests"
	}
	problem.Message += " because the client's address is unknown: " + cause
	c.problems = append(c.problems, problem)
	return closed.route
}
