package install

import (
	"context"
	"fmt"
	"strconv"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	appsv1 "k8s.io/api/apps/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Helm sets the first two annotations on every object of a release. The charts set the third on their Deployments.
const (
	AnnotationHelmRelease   = "meta.helm.sh/release-name"
	AnnotationHelmNamespace = "meta.helm.sh/release-namespace"
	annotationHelmRevision  = "fairlead.dev/helm-revision"
)

// Chart is the name of a Helm chart that has hooks.
type Chart string

const (
	HubChart   Chart = "fairlead"
	AgentChart Chart = "fairlead-agent"
)

// deployment returns the name of a Deployment that every release of the chart has.
func (c Chart) deployment() string {
	if c == HubChart {
		return managerName
	}
	return agentName
}

// RecoveryAdvice tells the user how to recover a Helm release after its pre-delete or pre-rollback hook has failed.
// Helm then leaves the release in the status "uninstalling" or "pending-rollback", in which it refuses upgrades.
// A rollback to the revision that is running changes no workload, and ends that status.
//
// The advice has placeholders if the release's Deployment cannot be read.
func (c *Cluster) RecoveryAdvice(ctx context.Context, chart Chart) string {
	const situation = "Helm refuses to upgrade the release until you recover it"

	d := &appsv1.Deployment{}
	getErr := c.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: chart.deployment()}, d)
	revision, parseErr := strconv.Atoi(d.Annotations[annotationHelmRevision])
	if getErr != nil || parseErr != nil {
		return situation + ". Find its last successful revision with helm history, and run: " +
			"helm rollback RELEASE REVISION --namespace NAMESPACE --no-hooks --history-max 0"
	}

	// A rollback restores the annotation too, so a later refusal names the same revision. Helm must not prune it.
	command := fmt.Sprintf("helm rollback %s %d --namespace %s --no-hooks --history-max 0",
		d.Annotations[AnnotationHelmRelease], revision, d.Annotations[AnnotationHelmNamespace])
	// Helm 3 compares with the revision whose rollback was refused, and fails on an object that this revision lacks.
	// That attempt records the right manifest, so the next one succeeds.
	return fmt.Sprintf("%s. Run `%s` with the same --kube-context, and repeat that once if Helm reports that it found no object", situation, command)
}

// RevokeHook deletes the ClusterRoleBinding that a chart has created for a step of "fairlead hook".
// Helm before 3.19 would leave it in place if any hook fails.
func (c *Cluster) RevokeHook(ctx context.Context, chart Chart) error {
	binding := &rbacv1.ClusterRoleBinding{ObjectMeta: metav1.ObjectMeta{Name: string(chart) + "-hook"}}
	err := c.Delete(ctx, binding)
	// A repeated request is forbidden if the first one has succeeded.
	if err == nil || apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return nil
	}
	return fmt.Errorf("deleting ClusterRoleBinding %s: %w", binding.Name, err)
}
