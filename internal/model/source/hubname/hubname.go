// Package hubname derives the names of hub objects from the tenant objects that they stand for, and the reverse.
// Changing a name would make the agent replace the existing objects. All namespaces of a cluster share one namespace
// in the hub, so the names contain a hash. Start reading at [For].
package hubname

import (
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	maxName = 63
	// Each character of a hash has 5 bits.
	hashSize       = 10
	uniqueHashSize = 26
)

// For returns the name of a tenant object's counterpart in the hub, such as a Service's LoadBalancer:
// the truncated name plus a hash of the namespace and name. It is stable across a restore from backup.
func For(key types.NamespacedName) string {
	return withHash(key.Name, key.Namespace+"/"+key.Name, hashSize)
}

func withHash(prefix, identity string, size int) string {
	sum := sha256.Sum256([]byte(identity))
	hash := strings.ToLower(base32.StdEncoding.EncodeToString(sum[:]))[:size]
	prefix = prefix[:min(len(prefix), maxName-1-size)]
	return strings.TrimRight(prefix, "-.") + "-" + hash
}

// Unique is like Hashed, but its hash is too long for anybody to find a collision. Copies of Secrets need it.
func Unique(prefix string, identity ...string) string {
	return withHash(prefix, fmt.Sprintf("%q %q", prefix, identity), uniqueHashSize)
}

// ServiceOrigin returns the fairlead.dev/origin annotation value for a Service's hub objects.
func ServiceOrigin(service types.NamespacedName) string {
	return v1alpha1.NewOrigin(v1alpha1.OriginService, service).String()
}

// ServiceOf returns the Service that a hub object was created for. It returns false if the origin
// annotation is missing or does not match the object's name.
func ServiceOf(o metav1.Object) (types.NamespacedName, bool) {
	origin := v1alpha1.OriginOf(o)
	return origin.Key(), origin.Kind == v1alpha1.OriginService && o.GetName() == For(origin.Key())
}

// Hashed returns prefix, shortened if necessary, with a hash of all arguments.
func Hashed(prefix string, identity ...any) string {
	return For(types.NamespacedName{Namespace: fmt.Sprintln(identity...), Name: prefix})
}

// PodSetPrefix starts the name of a set of TargetGroups with a Service's Pods. It contains the cluster's ID, so that
// no two clusters write to one set, and leaves room for a hash and a group index.
func PodSetPrefix(cluster clusterid.ID, service string) string {
	if cluster == "" {
		return fmt.Sprintf("%.40s-pods", service)
	}
	return fmt.Sprintf("%.29s-%s-pods", service, cluster)
}

// PodGroup returns the name of a TargetGroup in a set of Pods. Each set has the index 0.
func PodGroup(set string, index int) string { return fmt.Sprintf("%s-%d", set, index) }
