package secretcopy

import (
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	v1 "k8s.io/api/core/v1"
)

// These keys of a Secret hold CA certificates, their revocation lists and a password file.
const (
	CAKey        = "ca.crt"
	CRLKey       = "ca.crl"
	PasswordsKey = "auth"
)

// maxPasswordFileBytes limits the passwords that the agent copies from one Secret.
const maxPasswordFileBytes = 48 << 10

// A DES hash has no prefix, but only some characters can end it.
var passwordHash = regexp.MustCompile(
	`^((\$\w{1,4}\$|\{(SHA|SSHA|PLAIN)\})[!-~]{1,200}|[./0-9A-Za-z]{12}[.26AEIMQUYcgkosw])\s{0,2}$`)

// IsPasswordHash reports whether value looks like the part of an htpasswd line after the user name.
func IsPasswordHash(value []byte) bool { return passwordHash.Match(value) }

// Trim is a cache transform that keeps only certificates, their keys and password hashes. The agent
// caches Secrets for Ingresses and Gateways, and this keeps unrelated credentials out of its memory.
func Trim(object any) (any, error) {
	secret, ok := object.(*v1.Secret)
	if !ok {
		return object, nil
	}

	secret.ManagedFields = nil
	secret.Annotations = nil // kubectl apply repeats the data there.
	if secret.Type == v1.SecretTypeServiceAccountToken {
		secret.Data = nil
	}
	for key, value := range secret.Data {
		known := key == v1.TLSCertKey || key == v1.TLSPrivateKeyKey || key == CAKey || key == CRLKey || key == PasswordsKey
		if !known && !IsPasswordHash(value) {
			delete(secret.Data, key)
		}
	}
	return secret, nil
}

// PasswordsVersion returns the credentialsVersion for the passwords in a Secret. It names the cluster, because
// resource versions are ordered only within one.
func PasswordsVersion(cluster clusterid.ID, secret *v1.Secret) string {
	if cluster == "" {
		return secret.ResourceVersion
	}
	return secret.ResourceVersion + "@" + string(cluster)
}

// Passwords returns the RouteCertificate for the users in a Secret of the given cluster. See PasswordFile for the other
// arguments and the error.
func Passwords(cluster clusterid.ID, name, origin string, secret *v1.Secret, isMap bool) (*v1alpha1.RouteCertificate, error) {
	file, err := PasswordFile(secret, isMap)
	if err != nil {
		return nil, err
	}
	copied := newCopy(name, origin, v1alpha1.RouteCertificateSpec{Passwords: file})
	copied.Annotations[v1alpha1.AnnotationCredentialsVersion] = PasswordsVersion(cluster, secret)
	return copied, nil
}

// PasswordFile returns the htpasswd lines that the agent copies to the hub for basic authentication. They come
// from the key auth of secret or, if isMap is true, from one key per user. secret may be nil. The error
// completes a sentence about the Secret, and contains none of its data.
func PasswordFile(secret *v1.Secret, isMap bool) (string, error) {
	if secret == nil {
		return "", errors.New("does not exist; create it")
	}

	var file strings.Builder
	if isMap {
		for _, user := range slices.Sorted(maps.Keys(secret.Data)) {
			if IsPasswordHash(secret.Data[user]) {
				file.WriteString(user + ":" + strings.TrimSpace(string(secret.Data[user])) + "\n")
			}
		}
	} else {
		for line := range strings.Lines(strings.ToValidUTF8(string(secret.Data[PasswordsKey]), "")) {
			user, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
			hash, _, _ := strings.Cut(rest, ":") // A comment can follow.
			if user != "" && hash != "" && !strings.HasPrefix(user, "#") {
				file.WriteString(user + ":" + hash + "\n")
			}
		}
	}

	switch {
	case file.Len() == 0:
		return "", errors.New("has no users; put the output of htpasswd in its key auth, or with auth-map, a hash in the key of each user")
	case file.Len() > maxPasswordFileBytes:
		return "", errors.New("has more than 48 KiB of passwords; remove some users")
	}
	return file.String(), nil
}
