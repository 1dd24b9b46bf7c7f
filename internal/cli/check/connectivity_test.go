package check

import (
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestConnectivityNeedsClassBesideAnotherLoadBalancer(t *testing.T) {
	agent := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-agent"}}
	agent.Spec.Template.Spec.Containers = []corev1.Container{{Args: []string{"--default-controller=false"}}}
	tenant := &inspect.Tenant{Client: fake.NewClientBuilder().WithObjects(agent).Build()}
	options := ConnectivityOptions{Timeout: time.Minute, Progress: func(step string) { t.Fatalf("the check started: %s", step) }}

	r := Report{OK: true}
	err := Connectivity(t.Context(), nil, tenant, options, &r)
	if err != nil || r.OK || !strings.Contains(r.Checks[0].Fix, "--class") {
		t.Errorf("got %+v and error %v, want a failure that asks for --class", r, err)
	}
}
