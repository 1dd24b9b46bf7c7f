package provider

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	capicontract "fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/sdk/contract"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
)

// Credentials identifies the credentials for managing a load balancer.
type Credentials struct {
	// Ref refers to the object that holds the credentials. If it is nil, the provider uses its
	// default credentials.
	Ref *contract.CredentialReference
	// Namespace is the namespace of the referenced object, if its kind is namespaced. Users can name
	// any namespace, in an InfraCluster or in contract.CredentialsAnnotation. For kinds other than
	// Secret, the provider must check that the object allows its use from the load balancer's namespace.
	Namespace string
	// Secret holds the data if Ref refers to a Secret. The provider must read other kinds itself.
	Secret Secret
}

// Secret holds the data of a Secret. It is redacted when formatted or marshaled to JSON.
type Secret map[string][]byte

const redacted = "(redacted)"

// Format prints a placeholder instead of the data.
func (Secret) Format(f fmt.State, _ rune) { fmt.Fprint(f, redacted) }

// MarshalJSON returns a placeholder instead of the data.
func (Secret) MarshalJSON() ([]byte, error) { return []byte(`"` + redacted + `"`), nil }

// InfraCluster identifies a Cluster API infrastructure cluster kind whose credentials the provider
// can use.
type InfraCluster struct {
	schema.GroupKind
	// CredentialField is the spec field that refers to the credentials, such as identityRef for an
	// AWSCluster. It defaults to credentialRef.
	CredentialField string
}

// credentials resolves the credentials for o from spec.credentialRef, or else from the Cluster's
// InfraCluster if its kind is in Options.InfraClusters. If a reference cannot be read or resolved,
// it returns a Problem and never falls back to the provider's default credentials.
func (r *reconciler) credentials(ctx context.Context, o Object, cluster *unstructured.Unstructured) (Credentials, *diagnostic.Problem, error) {
	spec, _ := o.Contract()
	out, field := Credentials{Ref: spec.CredentialRef, Namespace: o.GetNamespace()}, "spec.credentialRef"
	if out.Ref == nil {
		var problem *diagnostic.Problem
		var err error
		if out, field, problem, err = r.inheritedCredentials(ctx, o, cluster); problem != nil || err != nil || out.Ref == nil {
			return Credentials{}, problem, err
		}
	}
	if out.Ref.APIGroup != "" || out.Ref.Kind != "" && out.Ref.Kind != "Secret" {
		return out, nil, nil
	}
	name := out.Ref.Name
	if out.Namespace != o.GetNamespace() {
		return Credentials{}, diagnostic.Problemf(contract.ReasonCredentialsNotFound, "%s refers to Secret %s in namespace %s, but the Secret must be in namespace %s. Move the Secret, or set spec.credentialRef.", field, name, out.Namespace, o.GetNamespace()), nil
	}
	s := &corev1.Secret{}
	err := r.live.Get(ctx, types.NamespacedName{Namespace: out.Namespace, Name: name}, s)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return out, diagnostic.Problemf(contract.ReasonCredentialsNotFound, "Cannot read credentials from Secret %s: %v. Create the Secret, allow the provider to read it, or correct %s.", name, err, field), nil
	}
	if err != nil {
		return out, nil, fmt.Errorf("reading Secret %s: %w", name, err)
	}
	out.Secret = s.Data
	return out, nil, nil
}

// inheritedCredentials returns the credential reference of the Cluster's InfraCluster, if any, and
// a description of its source for messages. If the InfraCluster no longer exists, it returns the
// last reference used.
func (r *reconciler) inheritedCredentials(ctx context.Context, o Object, cluster *unstructured.Unstructured) (Credentials, string, *diagnostic.Problem, error) {
	missing := func(format string, args ...any) (Credentials, string, *diagnostic.Problem, error) {
		return Credentials{}, "", diagnostic.Problemf(contract.ReasonCredentialsNotFound, format, args...), nil
	}
	ref, found := capicontract.ReferenceOf(cluster, "infrastructureRef")
	n := slices.IndexFunc(r.InfraClusters, func(k InfraCluster) bool { return k.GroupKind == ref.Kind })
	if cluster != nil && (!found || n < 0) {
		return Credentials{}, "", nil, nil
	}
	var infra *unstructured.Unstructured
	if cluster != nil {
		var err error
		infra, err = capicontract.Read(ctx, r.live, r.mapper, ref.Kind, cluster.GetNamespace(), ref.Name)
		if apierrors.IsForbidden(err) {
			return missing("Cannot read the credential reference from %s: %s. Grant this permission, or set spec.credentialRef.",
				ref, describeDenial(err))
		}
		if err != nil {
			return Credentials{}, "", nil, err
		}
	}
	if infra == nil {
		last, err := loadCredentialRef(o)
		switch {
		case err != nil:
			return missing("Annotation %s is invalid: %v. Remove it and set spec.credentialRef.", contract.CredentialsAnnotation, err)
		case last.Ref != nil || cluster == nil || o.GetDeletionTimestamp() != nil:
			return last, "the annotation " + contract.CredentialsAnnotation, nil, nil
		}
		return missing("Cannot determine credentials: %s, referenced by Cluster %s, does not exist. Create the missing object, or set spec.credentialRef.", ref, cluster.GetName())
	}
	name := cmp.Or(r.InfraClusters[n].CredentialField, "credentialRef")
	field := fmt.Sprintf("spec.%s of %s", name, ref)
	out, err := parseCredentialRef(infra, name)
	if err != nil {
		return missing("%s is invalid: %v. Correct it, or set spec.credentialRef.", field, err)
	}
	return out, field, nil, nil
}

// parseCredentialRef parses a credential reference in an InfraCluster's spec. Ref is nil if the
// field is unset. Infrastructure providers use different formats, so only the name is required. The
// kind defaults to Secret, and the namespace to the InfraCluster's namespace. For kinds other than
// Secret, the API group defaults to the InfraCluster's group.
func parseCredentialRef(infra *unstructured.Unstructured, field string) (Credentials, error) {
	x, found, err := unstructured.NestedFieldNoCopy(infra.Object, "spec", field)
	if err != nil || !found || x == nil {
		return Credentials{}, err
	}
	raw, isObject := x.(map[string]any)
	if !isObject {
		return Credentials{}, errors.New("must be an object with kind and name")
	}
	fields := map[string]string{}
	for _, key := range []string{"apiGroup", "apiVersion", "kind", "namespace", "name"} {
		text, isText := raw[key].(string)
		if raw[key] != nil && !isText {
			return Credentials{}, fmt.Errorf("%s must be a string", key)
		}
		fields[key] = text
	}
	switch {
	case fields["name"] == "" && fields["kind"] == "":
		return Credentials{}, nil
	case fields["name"] == "":
		return Credentials{}, errors.New("name is required")
	}
	ref := &contract.CredentialReference{APIGroup: fields["apiGroup"], Kind: cmp.Or(fields["kind"], "Secret"), Name: fields["name"]}
	if v := fields["apiVersion"]; v != "" {
		ref.APIGroup = schema.FromAPIVersionAndKind(v, ref.Kind).Group
	} else if ref.APIGroup == "" && ref.Kind != "Secret" {
		ref.APIGroup = infra.GroupVersionKind().Group
	}
	return Credentials{Ref: ref, Namespace: cmp.Or(fields["namespace"], infra.GetNamespace())}, nil
}

// savedCredentialRef is the JSON value of contract.CredentialsAnnotation.
type savedCredentialRef struct {
	contract.CredentialReference `json:",inline"`
	Namespace                    string `json:"namespace"`
}

// saveCredentialRef records on o which credentials it inherited from the InfraCluster, for use
// after the InfraCluster is deleted. It removes the annotation if o inherits none.
func saveCredentialRef(o Object, c Credentials) {
	spec, _ := o.Contract()
	all := maps.Clone(o.GetAnnotations())
	if spec.CredentialRef != nil || c.Ref == nil {
		delete(all, contract.CredentialsAnnotation)
	} else if text, err := json.Marshal(savedCredentialRef{*c.Ref, c.Namespace}); err == nil { // Marshaling strings cannot fail.
		if all == nil {
			all = map[string]string{}
		}
		all[contract.CredentialsAnnotation] = string(text)
	}
	o.SetAnnotations(all)
}

// loadCredentialRef returns the reference stored by saveCredentialRef, without Secret data.
func loadCredentialRef(o Object) (Credentials, error) {
	text, found := o.GetAnnotations()[contract.CredentialsAnnotation]
	if !found {
		return Credentials{}, nil
	}
	var u savedCredentialRef
	if err := json.Unmarshal([]byte(text), &u); err != nil {
		return Credentials{}, err
	}
	if u.Name == "" {
		return Credentials{}, errors.New("name is required")
	}
	return Credentials{Ref: &u.CredentialReference, Namespace: u.Namespace}, nil
}
