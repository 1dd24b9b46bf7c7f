package ipam

// Scope selects Addresses by their name, their pool or the namespace of a holder. One field is set.
type Scope struct{ Name, Pool, Namespace string }

// awaitRelease records that the release of an Address in scope could end a problem with the given reason.
func (c *chooser) awaitRelease(reason string, scope Scope) {
	if c.awaited == nil {
		c.awaited = map[string][]Scope{}
	}
	c.awaited[reason] = append(c.awaited[reason], scope)
}
