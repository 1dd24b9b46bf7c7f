package secretcopy

import (
	"fmt"
	"slices"
)

// Namespaces lists the namespaces in which the agent may read Secrets. An empty list allows all
// namespaces.
type Namespaces []string

// Check returns an error if the agent may not read the Secrets of a namespace. The message has no subject, so
// the caller must put the Secret's name before it.
func (n Namespaces) Check(namespace string) error {
	if len(n) == 0 || slices.Contains(n, namespace) {
		return nil
	}
	return fmt.Errorf("cannot be read by the agent; ask the cluster's administrator to add %s to the Helm value ingress.secretNamespaces", namespace)
}
