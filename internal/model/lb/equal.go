package lb

import "slices"

// Equal reports whether two Frontends have the same configuration.
func (f *Frontend) Equal(o *Frontend) bool {
	if f == o || f == nil || o == nil {
		return f == o
	}
	return f.ID == o.ID && f.Name == o.Name && f.Mode == o.Mode && f.Pool == o.Pool && slices.Equal(f.Split, o.Split) && f.Class == o.Class &&
		f.IdleTimeout == o.IdleTimeout && f.Shared == o.Shared &&
		f.ClientUnknown == o.ClientUnknown && f.TunnelEntry == o.TunnelEntry && f.PreviousHolder == o.PreviousHolder &&
		f.ProxyProtocol == o.ProxyProtocol && f.Forwarding == o.Forwarding && f.TrustedProxies.Equal(o.TrustedProxies) &&
		f.AllowUnderscoresInHeaders == o.AllowUnderscoresInHeaders && f.NeedsSockets == o.NeedsSockets &&
		f.ControlPlane == o.ControlPlane && f.AssignAddress == o.AssignAddress && f.Announce == o.Announce && slices.Equal(f.Sources, o.Sources) &&
		slices.Equal(f.External, o.External)
}

// Equal reports whether two Pools have the same configuration.
func (p *Pool) Equal(o *Pool) bool {
	if p == o || p == nil || o == nil {
		return p == o
	}
	return *p == *o
}

// Equal reports whether two Groups have the same ID and targets.
func (g *Group) Equal(o *Group) bool {
	if g == o || g == nil || o == nil {
		return g == o
	}
	return g.ID == o.ID && slices.Equal(g.Targets, o.Targets)
}

// Equal reports whether two Listeners have the same socket and frontends.
func (l *Listener) Equal(o *Listener) bool {
	if l == o || l == nil || o == nil {
		return l == o
	}
	return l.Socket == o.Socket && (sameSlice(l.Frontends, o.Frontends) || slices.Equal(l.Frontends, o.Frontends))
}

// sameSlice reports whether a and b refer to the same memory or are both empty. It does not compare
// contents.
func sameSlice[T any](a, b []T) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}
