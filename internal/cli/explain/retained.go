package explain

import (
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/retention"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// retainedStage returns a warning and true if the agent is keeping l or its targets although the
// Service or Nodes vanished, for example because the tenant cluster was restored from a backup.
func retainedStage(o *inspect.Objects, l *clusterv1.LoadBalancer) (output.Stage, bool) {
	r := output.Stage{Name: "retained", State: output.Warning}
	if until, ok := retainedUntil(l); ok {
		r.Reason = feedback.ReasonServicesMissing
		r.Message = fmt.Sprintf("the Service disappeared unexpectedly; its load balancer is retained until %s. Recreate the Service. To delete the load balancer sooner, set an earlier time in the annotation %s on LoadBalancer %s/%s",
			until, v1alpha1.AnnotationRetainUntil, l.Namespace, l.Name)
	}
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		until, ok := retainedUntil(g)
		if !ok {
			continue
		}
		text := fmt.Sprintf("most Nodes disappeared unexpectedly; they are retained as targets until %s. Restore the Nodes. To remove the targets sooner, set an earlier time in the annotation %s on TargetGroup %s/%s",
			until, v1alpha1.AnnotationRetainUntil, g.Namespace, g.Name)
		if r.Reason == "" {
			r.Reason, r.Message = feedback.ReasonNodesMissing, text
		} else {
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: feedback.ReasonNodesMissing + ": " + text})
		}
	}
	return r, r.Reason != ""
}

// retainedUntil returns the retain-until annotation of o in UTC, or false if it is missing or
// invalid.
func retainedUntil(o metav1.Object) (string, bool) {
	period := retention.Evaluate(o.GetAnnotations()[v1alpha1.AnnotationRetainUntil], time.Time{})
	return period.Until.UTC().Format(time.RFC3339), period.Recorded
}
