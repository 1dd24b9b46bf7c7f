//go:build long

package test

import (
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"

	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
)

const (
	systemNamespace = "fairlead-aws-system"
	binary          = "../../../bin/fairlead-aws" // "make aws-provider" builds it.
)

func TestMain(m *testing.M) {
	ctrl.SetLogger(logr.Discard())
	m.Run()
}

func apply(t testing.TB, hub *kubetest.Cluster, manifest string) {
	t.Helper()
	kubetest.Must(t, testkit.Create(t.Context(), hub.RESTConfig(), fstest.MapFS{"manifest.yaml": {Data: []byte(manifest)}}))
}

// fill replaces the placeholder IDs of an example.
func (c *cloud) fill(manifest string) string {
	return strings.NewReplacer("subnet-aaaa", c.subnets[0], "subnet-bbbb", c.subnets[1], "sg-cccc", c.securityGroups[0]).Replace(manifest)
}

// startProvider installs the chart, and runs the provider with the arguments and ServiceAccount of
// its Deployment.
func (c *cloud) startProvider(t testing.TB, hub *kubetest.Cluster, args ...string) *testkit.Process {
	t.Helper()
	var stderr strings.Builder
	helm := exec.CommandContext(t.Context(), "../../../bin/helm", "template", "fairlead-aws", "../../../charts/fairlead-aws", "--set=image=test.invalid/aws",
		"--set=provider.tolerations[0].operator=Exists", "--set=provider.extraArgs={"+strings.Join(append(args, "--health-address=0"), ",")+"}")
	helm.Stderr = &stderr
	manifest, err := helm.Output()
	if err != nil {
		t.Fatalf("helm template: %v\n%s", err, &stderr)
	}
	apply(t, hub, string(manifest))
	kubetest.Must(t, api.AddToScheme(hub.API.Scheme()))
	d := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: systemNamespace, Name: "fairlead-aws"}}
	hub.Get(t, d)
	pod := d.Spec.Template.Spec
	return kubetest.StartProcess(t, testkit.Command{
		Path: binary, Env: []string{"AWS_ENDPOINT_URL=" + c.url, "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret"},
		Args: append(pod.Containers[0].Args, "--kubeconfig", hub.KubeconfigFor(t, d.Namespace, pod.ServiceAccountName)),
	})
}

// startClusterAPIHub runs the manager and the provider in a hub that has Clusters, Machines and AWSClusters.
func (c *cloud) startClusterAPIHub(t *testing.T, installers ...kubetest.Installer) *kubetest.Cluster {
	t.Helper()
	hub := kubetest.StartHub(t, testkit.Options{Name: "hub"}, append(installers, rbac.InstallClusterAPI)...)
	hub.GrantKubeconfigAccess(t)
	hub.InstallClusterAPIKinds(t, "Cluster", "Machine")
	apply(t, hub, readFile(t, "testdata/crds.yaml"))
	c.startProvider(t, hub, "--settle-period=0s")
	hub.StartManager(t, "--leader-elect=false")
	return hub
}
