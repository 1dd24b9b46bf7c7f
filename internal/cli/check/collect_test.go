package check

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestCheckReportsHubThatServesItsOwnEndpoint(t *testing.T) {
	const own, other = "https://192.0.2.10:6443", "https://192.0.2.20:6443"
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		userServer, nodeServer string
		isReported             bool
	}{
		"the user's endpoint":      {own, other, true},
		"only the nodes' endpoint": {other, own, true},
		"neither":                  {other, other, false},
	} {
		t.Run(name, func(t *testing.T) {
			address := &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: "192.0.2.10"}}
			clusterInfo := &corev1.ConfigMap{
				ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespacePublic, Name: "cluster-info"},
				Data:       map[string]string{"kubeconfig": "clusters: [{name: hub, cluster: {server: '" + c.nodeServer + "'}}]"},
			}
			hub := &inspect.Hub{
				Config: &rest.Config{Host: c.userServer},
				Client: fake.NewClientBuilder().WithScheme(scheme).WithObjects(address, clusterInfo).Build(),
			}
			facts := &Facts{Server: Server{Version: "v1.34.0"}}
			if err := facts.checkEndpoint(t.Context(), hub); err != nil {
				t.Fatal(err)
			}

			var out strings.Builder
			report := Diagnose(facts)
			if err := report.WriteText(&out); err != nil {
				t.Fatal(err)
			}
			if strings.Contains(out.String(), "deadlocks") != c.isReported {
				t.Errorf("want the deadlock reported: %t, got:\n%s", c.isReported, &out)
			}
		})
	}
}
