package ingress

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
)

// IndexRoutes adds the index of Routes to a hub in which the source's watches have not started.
func IndexRoutes(hub *syncertest.Cluster) error {
	return hub.AddIndex(&v1alpha1.Route{}, claimIndex, routeClaims)
}
