package install

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/version"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// CheckJoinSkew returns an error if a version of the plugin must not join a cluster. Join applies the plugin's
// own manifests, so o.Image is assumed to have the plugin's version. A hub whose version is unknown passes.
func (h *Hub) CheckJoinSkew(ctx context.Context, pluginVersion string, o JoinOptions) error {
	lease := &coordinationv1.Lease{}
	err := h.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.ManagerLease}, lease)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading the hub's version: %w", err)
	}

	component := version.Installer
	if o.Image != "" {
		component = version.Agent
	}
	if err := version.CheckSkew(component, pluginVersion, lease.Annotations[v1alpha1.AnnotationVersion]); err != nil {
		return fmt.Errorf("joining with this plugin: %w; install the hub's version of the plugin", err)
	}
	return nil
}
