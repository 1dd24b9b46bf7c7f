//go:build long

package capi_test

import (
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// TestClusterOnAWS creates clusters with the real provider for AWS, from its default template. It covers
// stories 1 and 3c of the load balancer provider proposal.
func TestClusterOnAWS(t *testing.T) {
	t.Setenv("GOGC", "400") // Trade memory for CPU time in the management cluster.
	l := startLab(t)
	l.installFairlead()
	l.sh("kubectl apply --server-side -k config/rbac/dns")
	l.startClusterAPI()

	aws := l.startAWSEmulator()
	p := provider{
		name: "aws", dir: "capa", webhook: 9446, health: 9456, diagnostics: 9466,
		args:   []string{"--feature-gates=EKS=false,MachinePool=false"},
		env:    aws.environment(),
		groups: []string{infrastructureGroup},
	}
	l.installCRDsWith(filepath.Join(l.dirOf(p), "crd"), map[string]string{"cluster.x-k8s.io/v1beta1": "v1beta1_v1beta2"})
	l.startSelectedProviders([]provider{p})
	l.startFairleadAWS(aws)

	example := strings.NewReplacer("HOSTED_ZONE_ID", aws.hostedZone, "10.0.0.2:53", labResolver).
		Replace(l.read("providers/aws/examples/route53.yaml"))

	passed := t.Run("Network Load Balancer", func(t *testing.T) {
		l := l.forTest(t)
		r := awsRecipe()
		r.controlPlanes, r.spareHosts = 3, 3
		l.applyRecipe(aws, "nlb", r)
		l.sh("kubectl apply -f " + l.write("route53.yaml", example))
		l.awaitCluster(3)

		l.rollOutUnderLoad("my-cluster-control-plane", l.startClientAt(viaControl, l.startControlBalancer(aws)))

		l.deleteRecipe()
		l.sh(`kubectl delete --ignore-not-found -f "$HOME/route53.yaml" --timeout=2m`)
		l.await(waitTimeout, "AWS to be empty", aws.checkEmpty)
	})
	if !passed {
		return
	}

	t.Run("Classic Load Balancer", func(t *testing.T) {
		l := l.forTest(t)
		l.applyRecipe(aws, "classic", awsRecipe())
		l.write("route53.yaml", strings.ReplaceAll(example, "AWSNetworkLoadBalancer", "AWSELBClassicLoadBalancer"))
		l.sh(`kubectl apply -f "$HOME/route53.yaml"`)
		l.awaitCluster(1)

		// This deletes the DNSZone before the LoadBalancer.
		l.sh(`kubectl delete -f "$HOME/route53.yaml" --timeout=2m`)
		l.deleteRecipe()
		l.await(waitTimeout, "AWS to be empty", aws.checkEmpty)
	})
}

func awsRecipe() recipe {
	return recipe{
		templates:     []string{"capa/templates/cluster-template.yaml"},
		components:    []string{"aws"},
		controlPlanes: 1,
		variables: map[string]string{
			"AWS_REGION":                     awsRegion,
			"AWS_SSH_KEY_NAME":               "default",
			"AWS_CONTROL_PLANE_MACHINE_TYPE": "t3.large",
			"AWS_NODE_MACHINE_TYPE":          "t3.large",
		},
	}
}

// startFairleadAWS installs Fairlead's provider for AWS load balancers, and runs it with its ServiceAccount.
func (l *lab) startFairleadAWS(aws *awsEmulator) {
	l.t.Helper()
	program := filepath.Join(root(l.t), "bin", "fairlead-aws") // "make aws-provider" builds it, because the lab cannot download modules.
	l.sh(`kubectl apply --server-side -k providers/aws/config
		kubectl wait --for=condition=Established -f providers/aws/config/infrastructure.cluster.x-k8s.io_awsnetworkloadbalancertemplates.yaml`)
	kubetest.StartProcess(l.t, testkit.Command{
		Name: "fairlead-aws", Path: program, Env: aws.environment(),
		Args: []string{"--leader-elect=false", "--settle-period=5s", "--kubeconfig", l.KubeconfigFor(l.t, "fairlead-aws-system", "fairlead-aws")},
	})
}
