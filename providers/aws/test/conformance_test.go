//go:build long

package test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/sdk/providertest"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"sigs.k8s.io/yaml"
)

func TestAWSNetworkLoadBalancer(t *testing.T) {
	t.Parallel()
	t.Run("conformance", func(t *testing.T) { testConformance(t, networkKind) })
	t.Run("tenant", testTenantService)
}

func TestAWSClassicLoadBalancer(t *testing.T) { testConformance(t, classicKind) }

type resolver struct{}

func (resolver) LookupHost(context.Context, string) ([]string, error) {
	return []string{"192.0.2.1"}, nil
}

func testConformance(t *testing.T, kind string) {
	t.Parallel()
	c := startCloud(t)
	hub := kubetest.StartCluster(t, testkit.Options{Name: "hub"})
	var kustomization struct{ Resources []string }
	kubetest.Must(t, yaml.Unmarshal([]byte(readFile(t, "../config/kustomization.yaml")), &kustomization))
	for _, name := range kustomization.Resources {
		apply(t, hub, readFile(t, "../config/"+name))
	}
	newObject := func() provider.Object {
		o, _ := c.newObject(kind)
		return o.DeepCopyObject().(provider.Object)
	}
	o := c.newProvider().Options(newObject())
	// The suite resyncs every second, which is more than moto can serve.
	o.Resolver, o.Budget, o.Timeout = resolver{}, &provider.Budget{CallsPerSecond: 20}, 10*time.Second
	var n atomic.Int32
	providertest.Suite{
		Config: hub.RESTConfig(), ControllerConfig: hub.ConfigFor(t, systemNamespace, "fairlead-aws"),
		Options: o, AddToScheme: api.AddToScheme, New: newObject, Targets: instanceAddresses, TargetPort: 6443, Timeout: kubetest.Timeout,
		Secret: map[string][]byte{"AccessKeyID": []byte("key"), "SecretAccessKey": []byte("secret")},
		Endpoint: func() clusterv1.Endpoint {
			return clusterv1.Endpoint{Host: fmt.Sprintf("api%d.example.com", n.Add(1)), Port: 443}
		},
	}.Run(t)
}
