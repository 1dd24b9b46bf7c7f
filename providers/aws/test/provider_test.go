//go:build long

package test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/providers/aws/elb"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

var kinds = []string{networkKind, classicKind}

// TestAWSUpdates also checks that the IAM policy allows no action that the provider does not use.
func TestAWSUpdates(t *testing.T) {
	c := startCloud(t)
	for _, kind := range kinds {
		f := c.newFixture(t, kind)
		kubetest.Must(t, f.sync(instanceAddresses[:2]...))
		before := len(c.calls)
		if got := f.describe().Calls; got != len(c.calls)-before {
			t.Errorf("%s: Describe made %d calls, but reported %d", kind, len(c.calls)-before, got)
		}
		kubetest.Must(t, f.sync(instanceAddresses[1:]...))
		if f.update(); kind == networkKind {
			f.spec.IPAddressType, f.network().TargetType = api.DualStack, api.TargetTypeInstance
		}
		if len(f.describe().Drift) == 0 {
			t.Errorf("%s: got no drift after changing the spec", kind)
		}
		kubetest.Must(t, f.sync(instanceAddresses[1:]...))
		f.Ports = f.Ports[:1]
		kubetest.Must(t, f.sync(instanceAddresses[1:]...))
		if got, want := c.resources(), map[string]int{networkKind: 2, classicKind: 1}[kind]; len(got) != want {
			t.Errorf("%s: got resources %v, want %d", kind, got, want)
		}
		kubetest.Must(t, f.delete())
	}
	for _, s := range c.policy {
		for _, action := range s.Action {
			if !slices.ContainsFunc(c.calls, func(v url.Values) bool { return v.Get("Action") == action }) {
				t.Errorf("iam-policy.json allows %s, which the provider did not call", action)
			}
		}
	}
}

// TestAWSInterruptions loses the response to each call of an operation in turn. The provider must
// then either finish the operation or delete the load balancer, without leaving resources behind.
func TestAWSInterruptions(t *testing.T) {
	c := startCloud(t)
	create := func(f *fixture) error { return f.sync(instanceAddresses[0]) }
	update := func(f *fixture) error { f.update(); return f.sync(instanceAddresses[1]) }
	for _, kind := range kinds {
		for _, op := range []struct {
			name              string
			before, run, next func(*fixture) error
		}{
			{"create", nil, create, create}, {"abandoned create", nil, create, (*fixture).delete},
			{"update", create, update, update}, {"delete", create, (*fixture).delete, (*fixture).delete},
		} {
			t.Run(kind+" "+op.name, func(t *testing.T) {
				for n := 1; ; n++ {
					f := c.newFixture(t, kind)
					if op.before != nil {
						kubetest.Must(t, op.before(f))
					}
					c.set(func() { c.calls, c.crashAt = nil, n })
					err := op.run(f)
					c.set(func() { c.crashAt = 0 })
					finished := len(c.calls) < n
					if finished != (err == nil) {
						t.Fatalf("interrupted at call %d of %d: got error %v", n, len(c.calls), err)
					}
					f.p = c.newProvider()
					if err := cmp.Or(op.next(f), f.delete()); err != nil || len(c.resources()) > 0 {
						t.Fatalf("interrupted at call %d: got error %v and resources %v", n, err, c.resources())
					}
					if finished {
						t.Logf("interrupted at each of %d calls", n-1)
						return
					}
				}
			})
		}
	}
}

func TestAWSProvider(t *testing.T) {
	c := startCloud(t)
	for _, s := range []struct {
		name  string
		kinds []string
		run   func(*testing.T, *fixture)
	}{
		{"repairs drift", kinds[:1], testDrift},
		{"adopts a Network Load Balancer", kinds[:1], testNetworkAdoption},
		{"adopts a Classic Load Balancer", kinds[1:], testClassicAdoption},
		{"deletes after a move", kinds, testMove},
		{"withholds the endpoint until it works", kinds[:1], testPending},
		{"does not recreate behind an AWS name", kinds, testLostName},
		{"uses a static address", kinds[:1], testStaticAddress},
		{"registers targets despite an invalid one", kinds, testInvalidTarget},
		{"explains AWS errors", kinds, testErrors},
		{"rejects immutable fields", kinds, testImmutable},
		{"assumes a role", kinds[1:], testRole},
	} {
		for _, kind := range s.kinds {
			t.Run(kind+" "+s.name, func(t *testing.T) { s.run(t, c.newFixture(t, kind)) })
		}
	}
	for text, change := range map[string]func(*fixture){
		"spec.subnets is required":        func(f *fixture) { f.spec.Subnets = nil },
		"spec.securityGroups is required": func(f *fixture) { f.spec.SecurityGroups = nil },
		"set spec.subnets to":             func(f *fixture) { f.spec.Subnets = []string{"subnet-1"} },
		"set spec.region":                 func(f *fixture) { f.spec.Region = "" },
		"does not support spec.ipAddress": func(f *fixture) { f.spec.IPAddressType = api.DualStack },
		"does not support an IP address":  func(f *fixture) { f.Endpoint = clusterv1.Endpoint{Host: "10.0.0.5", Port: 443} },
		"the endpoint uses port 80":       func(f *fixture) { f.Endpoint = clusterv1.Endpoint{Host: "example.com", Port: 80} },
		"cannot disable health checks":    func(f *fixture) { f.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckNone} },
		"additionalStatusCodes": func(f *fixture) {
			f.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, AdditionalStatusCodes: []int32{404}}
		},
	} {
		t.Run("rejects: "+text, func(t *testing.T) {
			f, before := c.newFixture(t, classicKind), c.resources()
			change(f)
			wantTerminal(t, f.sync(), text)
			if after := c.resources(); !slices.Equal(after, before) {
				t.Errorf("got resources %v, want %v", after, before)
			}
			kubetest.Must(t, f.delete())
		})
	}
}

func testDrift(t *testing.T, f *fixture) {
	f.update()
	kubetest.Must(t, f.sync(instanceAddresses[0]))
	listeners := f.admin(elbV2, "DescribeListeners", "LoadBalancerArn=%s", f.ID)
	group := "TargetGroupArn=" + values(listeners, "TargetGroupArn")[0]
	f.admin(elbV2, "DeregisterTargets", "%s&Targets.member.1.Id=%s", group, instanceAddresses[0])
	if got := f.describe().Targets; len(got) != 1 || !got[0].Partial || got[0].Health == provider.TargetActive {
		t.Errorf("got targets %+v, want one that is partial and not active", got)
	}
	for _, call := range [][2]string{
		{"ModifyTargetGroup", group + "&HealthCheckPort=1"},
		{"ModifyTargetGroupAttributes", group + "&Attributes.member.1.Key=preserve_client_ip.enabled&Attributes.member.1.Value=true"},
		{"RemoveTags", "ResourceArns.member.1=" + f.ID + "&TagKeys.member.1=team"},
		{"DeleteListener", "ListenerArn=" + values(listeners, "ListenerArn")[0]},
	} {
		if f.admin(elbV2, call[0], "%s", call[1]); len(f.describe().Drift) == 0 {
			t.Errorf("got no drift after %s", call[0])
		}
		kubetest.Must(t, f.sync(instanceAddresses[0]))
	}
}

const assign = "Tags.member.1.Key=" + objectTag + "&Tags.member.1.Value=default/api"

func testNetworkAdoption(t *testing.T, f *fixture) {
	id := values(f.admin(elbV2, "CreateLoadBalancer", "Name=existing&Type=network&Scheme=internet-facing&Subnets.member.1=%s", f.subnets[2]), "LoadBalancerArn")[0]
	var groups []string
	for _, port := range []int{443, 22} {
		g := values(f.admin(elbV2, "CreateTargetGroup", "Name=existing-%d&Protocol=TCP&Port=6443&VpcId=%s", port, f.vpc), "TargetGroupArn")[0]
		f.admin(elbV2, "CreateListener", "LoadBalancerArn=%s&Protocol=TCP&Port=%d&DefaultActions.member.1.Type=forward&DefaultActions.member.1.TargetGroupArn=%s", id, port, g)
		groups = append(groups, g)
	}
	testAdoption(t, f, id, func() {
		f.admin(elbV2, "AddTags", "ResourceArns.member.1=%s&%s", id, assign)
		wantTerminal(t, f.sync(), "target group existing-443 is not assigned")
		f.admin(elbV2, "AddTags", "ResourceArns.member.1=%s&%s", groups[0], assign)
	})
	if got := values(f.admin(elbV2, "DescribeListeners", "LoadBalancerArn=%s", id), "Port"); len(got) != 3 {
		t.Errorf("got listeners on ports %v, want 443, 22 and 8132", got)
	}
	for i, g := range groups {
		if got := values(f.admin(elbV2, "DescribeTargetHealth", "TargetGroupArn=%s", g), "Id"); len(got) != 1-i {
			t.Errorf("%s has targets %v, want %d", g, got, 1-i)
		}
	}
}

func testClassicAdoption(t *testing.T, f *fixture) {
	f.admin(elbV1, "CreateLoadBalancer", "LoadBalancerName=existing&Scheme=internal&Subnets.member.1=%s"+
		"&Listeners.member.1.Protocol=TCP&Listeners.member.1.LoadBalancerPort=443&Listeners.member.1.InstancePort=6443"+
		"&Listeners.member.2.Protocol=TCP&Listeners.member.2.LoadBalancerPort=22&Listeners.member.2.InstancePort=22", f.subnets[2])
	testAdoption(t, f, "arn:aws:elasticloadbalancing:"+region+":123456789012:loadbalancer/existing", func() {
		f.admin(elbV1, "AddTags", "LoadBalancerNames.member.1=existing&%s", assign)
	})
	if got := values(f.admin(elbV1, "DescribeLoadBalancers", "LoadBalancerNames.member.1=existing"), "LoadBalancerPort"); len(got) != 3 {
		t.Errorf("got listeners on ports %v, want 443, 22 and 8132", got)
	}
}

func testAdoption(t *testing.T, f *fixture, id string, tag func()) {
	f.ID, *f.spec = id, api.CommonSpec{Spec: contract.Spec{ID: id}}
	wantTerminal(t, f.sync(), "tag it with fairlead.dev/object=default/api")
	tag()
	f.Ports = append(f.Ports, clusterv1.Port{Port: 8132, TargetPort: 8132})
	kubetest.Must(t, f.sync(instanceAddresses[0]))
	f.Ports[0].TargetPort++
	wantTerminal(t, f.sync(), "listener on port 443")
	wantTerminal(t, f.p.SetTargets(t.Context(), f.Ref, nil), "listener on port 443")
	// Anyone who can edit the object can claim that it created the load balancer.
	f.Object.SetAnnotations(map[string]string{contract.CreatedIDAnnotation: id})
	f.Ports[0].TargetPort--
	kubetest.Must(t, f.sync(instanceAddresses[0]))
	wantTerminal(t, f.delete(), "will not delete it")
}

func testMove(t *testing.T, f *fixture) {
	before := f.resources()
	kubetest.Must(t, f.sync())
	f.Owner = "new UID"
	f.Object.SetName("other")
	wantTerminal(t, f.delete(), "not assigned to this object")
	f.Object.SetName("api")
	kubetest.Must(t, errors.Join(f.sync(instanceAddresses[0]), f.delete()))
	if after := f.resources(); !slices.Equal(after, before) {
		t.Errorf("got resources %v, want %v", after, before)
	}
}

func testPending(t *testing.T, f *fixture) {
	wantPending := func(text string) {
		t.Helper()
		if s := f.describe(); !strings.Contains(s.Pending, text) || s.Endpoint.Host != "" {
			t.Errorf("got state %+v, want no endpoint because of %q", s, text)
		}
	}
	f.set(func() { f.provisioning, f.reject = true, map[string]string{"CreateListener": "TooManyListeners"} })
	wantTerminal(t, f.sync(), "quota")
	wantPending("provisioning")
	f.set(func() { f.provisioning, f.reject = false, nil })
	wantPending("no listener on port 443")
	kubetest.Must(t, f.sync())
	f.Endpoint = clusterv1.Endpoint{Host: "other-1.elb.eu-west-1.amazonaws.com", Port: 443}
	wantPending("belongs to another load balancer")
}

func testLostName(t *testing.T, f *fixture) {
	kubetest.Must(t, f.sync())
	f.Endpoint = f.describe().Endpoint
	kubetest.Must(t, errors.Join(f.sync(), f.delete()))
	f.ID = ""
	wantTerminal(t, f.sync(), "would get a different name")
}

func testStaticAddress(t *testing.T, f *fixture) {
	f.Endpoint = clusterv1.Endpoint{Host: "10.0.1.5", Port: 443}
	wantTerminal(t, f.sync(), "add it to spec.staticAddresses")
	f.network().StaticAddresses = []api.StaticAddress{{Subnet: f.subnets[1], PrivateIPv4Address: "10.0.1.5"}}
	kubetest.Must(t, f.sync())
	if got := f.describe().Endpoint; got != f.Endpoint {
		t.Errorf("got endpoint %v, want %v", got, f.Endpoint)
	}
	f.network().StaticAddresses = append(f.network().StaticAddresses, api.StaticAddress{Subnet: f.subnets[0], PrivateIPv4Address: "10.0.0.5"})
	wantTerminal(t, f.sync(), "cannot change the address")

	f.ID, f.Owner, f.Endpoint, f.spec.Scheme = "", "public", clusterv1.Endpoint{}, api.SchemeInternetFacing
	wantTerminal(t, f.sync(), "use allocationID")
	f.network().StaticAddresses = []api.StaticAddress{{Subnet: f.subnets[0], AllocationID: "eipalloc-1"}}
	kubetest.Must(t, f.sync())
}

func testInvalidTarget(t *testing.T, f *fixture) {
	const invalid = "::1"
	kubetest.Must(t, f.sync(instanceAddresses[0]))
	if err := f.sync(invalid, instanceAddresses[1]); !strings.Contains(fmt.Sprint(err), "target "+invalid) {
		t.Errorf("got error %v, want one that names the target", err)
	}
	if got := f.describe().Targets; len(got) != 1 || got[0].Address != instanceAddresses[1] {
		t.Errorf("got targets %v, want %s", got, instanceAddresses[1])
	}
}

func testErrors(t *testing.T, f *fixture) {
	f.set(func() { f.reject = map[string]string{"CreateLoadBalancer": "AccessDenied"} })
	first := f.sync()
	wantTerminal(t, first, "CreateLoadBalancer with AccessDenied: injected; allow this action")
	if second := f.sync(); fmt.Sprint(second) != fmt.Sprint(first) {
		t.Errorf("the message changed from %q to %q", first, second)
	}
	f.set(func() { f.reject = map[string]string{"DescribeLoadBalancers": "Throttling"} })
	if _, err := f.p.Describe(t.Context(), f.Ref); err == nil || provider.IsTerminal(err) || errors.Is(err, provider.ErrNotFound) {
		t.Errorf("got error %v while throttled, want one that is retried", err)
	}
	f.set(func() { f.reject = nil })
	kubetest.Must(t, f.sync())
}

func testImmutable(t *testing.T, f *fixture) {
	kubetest.Must(t, f.sync())
	f.spec.Scheme = api.SchemeInternetFacing
	wantTerminal(t, f.sync(), "spec.scheme")
	f.spec.Scheme, f.spec.Region = "", "us-east-2"
	wantTerminal(t, f.sync(), "spec.region")
	kubetest.Must(t, f.p.SetTargets(t.Context(), f.Ref, []provider.Target{{Address: instanceAddresses[0]}}))
}

// roleReader serves an AWSClusterRoleIdentity for another account.
type roleReader struct{ client.Reader }

func (roleReader) Get(_ context.Context, _ client.ObjectKey, o client.Object, _ ...client.GetOption) error {
	o.(*unstructured.Unstructured).Object["spec"] = map[string]any{
		"allowedNamespaces": map[string]any{}, "roleARN": "arn:aws:iam::111111111111:role/lb", "externalID": "external",
	}
	return nil
}

func testRole(t *testing.T, f *fixture) {
	kubetest.Must(t, f.sync())
	kind := api.GroupVersion.WithKind("AWSClusterRoleIdentity")
	mapper := meta.NewDefaultRESTMapper([]schema.GroupVersion{kind.GroupVersion()})
	mapper.Add(kind, meta.RESTScopeRoot)
	f.p = elb.New(elb.Config{AWS: f.config(), Mapper: mapper, Reader: roleReader{}})
	f.Credentials.Ref = &contract.CredentialReference{Kind: kind.Kind, Name: "other"}
	for range 2 {
		wantTerminal(t, f.delete(), "the credentials are for account 111111111111")
	}
	calls := slices.DeleteFunc(slices.Clone(f.calls), func(v url.Values) bool { return v.Get("Action") != "sts:AssumeRole" })
	if len(calls) != 1 || calls[0].Get("ExternalId") != "external" {
		t.Errorf("got calls %v, want one with the external ID", calls)
	}
}
