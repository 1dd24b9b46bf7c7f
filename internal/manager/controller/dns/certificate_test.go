package dns

import (
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/kube/conditions"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func TestRenewalCountsFromWhenItIsNoticed(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	day := func(n int) metav1.Time { return metav1.NewTime(start.AddDate(0, 0, n)) }
	first := certificateStatus{NotBefore: day(0), NotAfter: day(90)}
	renewed := certificateStatus{NotBefore: day(59), NotAfter: day(150)}

	issued := issuedCertificate(nil, first, day(1))
	for _, step := range []struct {
		status    certificateStatus
		now, want metav1.Time
	}{
		{first, day(30), day(0)},
		{renewed, day(60), day(60)},
		{renewed, day(61), day(60)},
	} {
		issued = issuedCertificate(issued, step.status, step.now)
		if !issued.IssueTime.Equal(&step.want) {
			t.Errorf("on %s, got the issue time %s, want %s", step.now, issued.IssueTime, step.want)
		}
	}
}

func TestRenewalMessageHasTheWholeCommand(t *testing.T) {
	for name, c := range map[string]struct{ namespace, controlPlane, want string }{
		"usual names": {"default", "my-cluster-control-plane", "my-cluster-control-plane-ccccc"},
		"long names":  {"team-payments-production", "payments-prod-eu-central-1-blue-control-plane", "outdatedMachines"},
	} {
		controlPlane := &unstructured.Unstructured{}
		controlPlane.SetKind("KubeadmControlPlane")
		controlPlane.SetNamespace(c.namespace)
		controlPlane.SetName(c.controlPlane)
		machines := []string{c.controlPlane + "-aaaaa", c.controlPlane + "-bbbbb", c.controlPlane + "-ccccc"}

		message := outdatedMessage(machines, rolloutAdvice(controlPlane, time.Now()))
		if len(message) >= conditions.MaxMessage || !strings.Contains(message, c.want) {
			t.Errorf("%s: got %d bytes in %q, want it to fit a condition and to contain %q", name, len(message), message, c.want)
		}
	}
}
