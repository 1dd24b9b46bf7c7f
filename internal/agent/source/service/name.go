package service

import (
	"crypto/sha256"
	"encoding/base32"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	maxName  = 63
	hashSize = 10
)

// Name returns the name of a Service's LoadBalancer in the hub: the truncated Service name plus a
// hash of its namespace and name. It is stable across a restore from backup.
func Name(service types.NamespacedName) string {
	sum := sha256.Sum256([]byte(service.Namespace + "/" + service.Name))
	hash := strings.ToLower(base32.StdEncoding.EncodeToString(sum[:]))[:hashSize]
	cut := service.Name
	if most := maxName - 1 - hashSize; len(cut) > most {
		cut = cut[:most]
	}
	return strings.TrimRight(cut, "-.") + "-" + hash
}

// Key returns the namespace and name of s.
func Key(s *v1.Service) types.NamespacedName {
	return types.NamespacedName{Namespace: s.Namespace, Name: s.Name}
}

// OriginOf returns the fairlead.dev/origin annotation value for a Service's hub objects.
func OriginOf(service types.NamespacedName) string {
	return v1alpha1.NewOrigin(v1alpha1.OriginService, service).String()
}

// Origin returns the Service that a hub object was created for. It returns false if the origin
// annotation is missing or does not match the object's name.
func Origin(o metav1.Object) (types.NamespacedName, bool) {
	origin := v1alpha1.OriginOf(o)
	return origin.Key(), origin.Kind == v1alpha1.OriginService && o.GetName() == Name(origin.Key())
}
