package ipamclaim

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	group       = "ipam.cluster.x-k8s.io"
	claimKind   = "IPAddressClaim"
	addressKind = "IPAddress"

	// labelPool names the AddressPool of a claim, and labelFamily the IP family that it is for.
	labelPool   = "fairlead.dev/address-pool"
	labelFamily = "fairlead.dev/ip-family"

	// maxQuoted limits the bytes of a provider's text in a condition.
	maxQuoted = 256
)

// claim is an IPAddressClaim with its answer.
type claim struct {
	name    string
	uid     types.UID
	created time.Time
	family  ipam.Family
	poolRef v1alpha1.IPAMPoolReference
	// age is how long this manager has known the claim.
	age time.Duration
	// answer is spec.address of the claim's IPAddress, or "" if there is none yet.
	answer string
	// refusal is the reason and message of the claim's Ready condition, if that is False.
	refusal diagnostic.Problem
}

// address returns the answer, or false if it is not a unicast address of the claim's family.
func (c claim) address() (netip.Addr, bool) {
	address, err := netip.ParseAddr(c.answer)
	if err != nil || address.Zone() != "" {
		return netip.Addr{}, false
	}

	address = address.Unmap()
	return address, c.family.Has(address) && !address.IsUnspecified() && !address.IsMulticast()
}

func stringAt(object map[string]any, path ...string) string {
	value, _, _ := unstructured.NestedString(object, path...)
	return value
}

// parseClaim reads an IPAddressClaim of version v1beta1 or v1beta2. address is the IPAddress that
// its status names, or nil.
func parseClaim(object, address *unstructured.Unstructured) claim {
	c := claim{
		name:    object.GetName(),
		uid:     object.GetUID(),
		created: object.GetCreationTimestamp().Time,
		family:  ipam.Family(object.GetLabels()[labelFamily]),
		poolRef: v1alpha1.IPAMPoolReference{
			APIGroup: stringAt(object.Object, "spec", "poolRef", "apiGroup"),
			Kind:     stringAt(object.Object, "spec", "poolRef", "kind"),
			Name:     stringAt(object.Object, "spec", "poolRef", "name"),
		},
		refusal: refusalOf(object),
	}
	if address == nil {
		return c
	}

	// Names are reused, so the IPAddress may be left over from an earlier claim.
	leftOver := slices.ContainsFunc(address.GetOwnerReferences(), func(owner metav1.OwnerReference) bool {
		return owner.Kind == claimKind && owner.UID != c.uid
	})
	if !leftOver {
		c.answer = stringAt(address.Object, "spec", "address")
	}
	return c
}

// refusalOf returns the Ready condition of a claim if it is False. Conversion between the API
// versions moves a provider's conditions to another field.
func refusalOf(object *unstructured.Unstructured) diagnostic.Problem {
	for _, path := range []string{"status.conditions", "status.v1beta2.conditions", "status.deprecated.v1beta1.conditions"} {
		conditions, _, _ := unstructured.NestedSlice(object.Object, strings.Split(path, ".")...)
		for _, item := range conditions {
			condition, _ := item.(map[string]any)
			if stringAt(condition, "type") == "Ready" && stringAt(condition, "status") == "False" {
				return diagnostic.Problem{Reason: stringAt(condition, "reason"), Message: stringAt(condition, "message")}
			}
		}
	}
	return diagnostic.Problem{}
}

// poolRefFor returns the provider's pool for an IP family, or nil.
func poolRefFor(source *v1alpha1.IPAMSource, family ipam.Family) *v1alpha1.IPAMPoolReference {
	if family == ipam.IPv4 {
		return source.IPv4PoolRef
	}
	return source.IPv6PoolRef
}

// freeName returns the first claim name that is not taken. Names are predictable, so that a stale
// cache causes no additional claims. They have a part of the pool's UID, because providers use them
// as hostnames in systems that several hubs share.
func freeName(pool *v1alpha1.AddressPool, family ipam.Family, taken sets.Set[string]) string {
	for i := 0; ; i++ {
		name := fmt.Sprintf("%s-%.5s-%s-%d", pool.Name, pool.UID, strings.ToLower(string(family)), i)
		if !taken.Has(name) {
			return name
		}
	}
}

// newClaim returns a Cluster API IPAddressClaim, which asks an IPAM provider for one address for an
// AddressPool with spec.ipam. It has labels instead of an owner reference, because the garbage collector
// could otherwise delete it while its address is in use.
func newClaim(version schema.GroupVersion, pool *v1alpha1.AddressPool, family ipam.Family, name string) *unstructured.Unstructured {
	ref := poolRefFor(pool.Spec.IPAM, family)
	object := &unstructured.Unstructured{Object: map[string]any{
		"spec": map[string]any{
			"poolRef": map[string]any{"apiGroup": ref.APIGroup, "kind": ref.Kind, "name": ref.Name},
		},
	}}
	object.SetGroupVersionKind(version.WithKind(claimKind))
	object.SetNamespace(pool.Spec.IPAM.Namespace)
	object.SetName(name)
	object.SetLabels(map[string]string{labelPool: pool.Name, labelFamily: string(family)})
	return object
}
