package syncer

import (
	"fmt"
	"slices"
)

// SecretNamespaces lists the namespaces in which the agent may read Secrets. If it is empty, that is all.
type SecretNamespaces []string

// Check returns an error with the cause and the fix if the agent may not read a Secret.
func (n SecretNamespaces) Check(secret Key) error {
	if len(n) == 0 || slices.Contains(n, secret.Namespace) {
		return nil
	}
	return fmt.Errorf("the agent may not read Secret %s; ask the cluster's administrator to add its namespace to "+
		"the Helm value ingress.secretNamespaces", secret)
}
