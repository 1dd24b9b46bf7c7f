package allocator

import (
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
)

// blockedReleases records which unreachable proxies keep Addresses in the phase Releasing, so that status
// messages can name the proxies to fence. It does not affect allocation.
type blockedReleases struct {
	byAddress map[string]blockedRelease
	// counts holds the number of releases that each proxy blocks in each scope. A scope is one Address, one
	// AddressPool or one namespace.
	counts map[ipam.Scope]map[string]int
}

type blockedRelease struct {
	scopes  []ipam.Scope
	proxies []string
}

// set replaces the record of the named Address. If next has no proxies, it removes the record.
func (b *blockedReleases) set(name string, next blockedRelease) {
	if b.byAddress == nil {
		b.byAddress = map[string]blockedRelease{}
		b.counts = map[ipam.Scope]map[string]int{}
	}

	b.count(b.byAddress[name], -1)
	delete(b.byAddress, name)
	if len(next.proxies) > 0 {
		b.count(next, 1)
		b.byAddress[name] = next
	}
}

// count maintains the index from which status messages name the unreachable proxies that block the release of
// addresses. It adds delta to the count of each of a release's proxies in each of its scopes (the Address,
// its AddressPool and its holders' namespaces), and removes the counts that reach zero.
func (b *blockedReleases) count(release blockedRelease, delta int) {
	for _, scope := range release.scopes {
		if b.counts[scope] == nil {
			b.counts[scope] = map[string]int{}
		}
		counts := b.counts[scope]
		for _, proxy := range release.proxies {
			counts[proxy] += delta
			if counts[proxy] == 0 {
				delete(counts, proxy)
			}
		}
		if len(counts) == 0 {
			delete(b.counts, scope)
		}
	}
}

func (b *blockedReleases) proxies(scopes ...ipam.Scope) []string {
	var names []string
	for _, scope := range scopes {
		names = slices.AppendSeq(names, maps.Keys(b.counts[scope]))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// SetBlockingProxies records the sorted names of the unreachable proxies that block the release of an
// Address, and reports whether they changed. Only the requests whose message changes are enqueued.
func (k *Allocator) SetBlockingProxies(name string, proxies []string) bool {
	k.mu.Lock()
	var next blockedRelease
	if r := k.objects[name]; r != nil && len(proxies) > 0 {
		next = blockedRelease{scopes: []ipam.Scope{{Name: name}, {Pool: r.object.Spec.Pool}}, proxies: proxies}
		for _, h := range r.object.Spec.Holders {
			next.scopes = append(next.scopes, ipam.Scope{Namespace: h.Namespace})
		}
	}
	previous := k.blocked.byAddress[name]
	if slices.Equal(previous.proxies, next.proxies) {
		k.mu.Unlock()
		return false
	}

	k.blocked.set(name, next)
	for _, scope := range slices.Concat(previous.scopes, next.scopes) {
		if scope.Namespace != "" {
			k.changedNS[scope.Namespace] = struct{}{}
		}
	}
	k.dirty = true
	k.unlockAndNotify()
	return true
}

// BlockingProxies returns the sorted names of the unreachable proxies that block releases in scope.
func (k *Allocator) BlockingProxies(scope ipam.Scope) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.blocked.proxies(scope)
}

// withBlockingProxies adapts the message of a request that waits for unreachable proxies. It keeps the
// first sentence, which states the cause, and replaces the rest with advice that names the proxies.
func withBlockingProxies(message string, proxies []string) string {
	if len(proxies) == 0 {
		return message
	}
	cause, _, _ := strings.Cut(message, ". ")
	return diagnostic.Sentence(cause) + " " + diagnostic.Sentence(diagnostic.UnreachableProxies(proxies...))
}
