package dns

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// chooseForOwner is like choose, but also keeps the namespaces of one tenant cluster from taking each other's
// names. choose cannot tell them apart, because their Routes share one hub namespace. While the namespace that
// has the record still claims the name, the claims of the cluster's other namespaces (its rivals) are ignored.
func chooseForOwner(claims []claim, current *v1alpha1.DNSRecordSpec) *v1alpha1.DNSRecordSpec {
	if current == nil {
		return choose(claims, nil)
	}
	isOwners := func(c claim) bool {
		return c.Source.Namespace == current.Source.Namespace && c.Source.OriginNamespace == current.Source.OriginNamespace
	}
	isRivals := func(c claim) bool { return areRivals(c.Source, current.Source) }
	if !slices.ContainsFunc(claims, isOwners) || !slices.ContainsFunc(claims, isRivals) {
		return choose(claims, current)
	}

	if chosen := choose(slices.DeleteFunc(slices.Clone(claims), isRivals), current); chosen != nil {
		return chosen
	}
	// The owner has no address at the moment. Without the record, the rival would get the name.
	return current.DeepCopy()
}

// areRivals reports whether two sources stand for different namespaces of one tenant cluster.
func areRivals(a, b v1alpha1.DNSSource) bool {
	bothHaveOrigins := a.OriginNamespace != "" && b.OriginNamespace != ""
	return bothHaveOrigins && a.Namespace == b.Namespace && a.OriginNamespace != b.OriginNamespace
}

// losesTo reports whether the name of c is published for another namespace, so that its clients do not reach
// the addresses of c.
func (c claim) losesTo(record *v1alpha1.DNSRecordSpec) bool {
	if c.Source.Namespace != record.Source.Namespace {
		return true
	}
	// Namespaces that share a host also share its address.
	return areRivals(c.Source, record.Source) && len(c.Targets) > 0 && !slices.Equal(c.Targets, record.Targets)
}
