package check

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const envoyDaemonSet = "fairlead-envoy"

// readEnvoy sets the facts about the hub's Envoy DaemonSet, if it exists and may be read.
func (f *Facts) readEnvoy(ctx context.Context, hub client.Reader) error {
	envoy := &appsv1.DaemonSet{}
	err := hub.Get(ctx, client.ObjectKey{Namespace: v1alpha1.ProxyPodNamespace, Name: envoyDaemonSet}, envoy)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading DaemonSet %s: %w", envoyDaemonSet, err)
	}

	f.EnvoyMemory = envoy.Spec.Template.Spec.Containers[0].Resources.Limits.Memory().Value()
	f.EnvoyUpdating = envoy.Status.UpdatedNumberScheduled < envoy.Status.DesiredNumberScheduled
	return nil
}

// checkEnvoyRollout warns if the Envoy DaemonSet is being updated while proxies are unreachable, because a Pod on a
// Node that is off can block the rollout. Fenced proxies count too, because fencing does not remove their Pods.
func (r *Report) checkEnvoyRollout(f *Facts) {
	if !f.EnvoyUpdating {
		return
	}

	var unreachable []string
	for _, p := range f.Proxies {
		if p.Status.Phase != v1alpha1.ProxyDecommissioned && !inspect.ProxyView(f.Objects, p).Live {
			unreachable = append(unreachable, p.Name)
		}
	}
	if len(unreachable) == 0 {
		return
	}
	r.add(Result{
		Area:    areaProxies,
		Object:  "DaemonSet " + envoyDaemonSet,
		State:   output.Warning,
		Message: "Envoy's replacement has not finished, and Pods on a Node that is off can block it",
		Fix:     diagnostic.Sentence(diagnostic.StuckProxyPods(v1alpha1.ProxyPodNamespace, unreachable...)),
	})
}
