//go:build long

package upgrade

import (
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
)

// testSecretCopies upgrades the agent, and waits until all copies of Secrets have the names of the new version.
func (s *fixture) testSecretCopies() {
	kubetest.Must(s.t, s.change(s.t.Context(), agent, s.newBinary))

	ctx, cancel := context.WithTimeout(s.t.Context(), routing.CopyLoadTime+2*waitTimeout)
	defer cancel()
	kubetest.Must(s.t, poll.Until(ctx, time.Second, "the old copies of Secrets to be deleted", func(ctx context.Context) error {
		list := &v1alpha1.RouteCertificateList{}
		if err := s.Hub.API.List(ctx, list); err != nil {
			return err
		}
		for _, copied := range list.Items {
			secret := v1alpha1.OriginOf(&copied).Key()
			want := hubname.IngressCertificate(secret)
			if copied.Spec.Passwords != "" {
				want = hubname.IngressPasswords(secret.Namespace, secret.Name, false)
			}
			if copied.Name != want {
				return fmt.Errorf("got RouteCertificate %s, want only %s", copied.Name, want)
			}
		}
		return nil
	}))
}
