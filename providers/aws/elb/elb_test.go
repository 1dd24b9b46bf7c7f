package elb

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/sdk/provider"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

// objects serves YAML by namespace/name, regardless of the kind.
type objects struct {
	client.Reader
	yaml map[string]string
}

func (o objects) Get(_ context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	text, found := o.yaml[key.String()]
	if !found {
		return apierrors.NewNotFound(schema.GroupResource{}, key.Name)
	}
	return yaml.Unmarshal([]byte("kind: Any\n"+text), into)
}

func TestResolveFollowsIdentities(t *testing.T) {
	mapper := meta.NewDefaultRESTMapper([]schema.GroupVersion{api.GroupVersion})
	for _, kind := range []string{controllerIdentity, staticIdentity, roleIdentity} {
		mapper.Add(api.GroupVersion.WithKind(kind), meta.RESTScopeRoot)
	}
	c := Config{Mapper: mapper, IdentityNamespace: "capa", Reader: objects{yaml: map[string]string{
		"/dev":        "metadata: {labels: {team: a}}",
		"capa/key":    "data: {AccessKeyID: aWQ=, SecretAccessKey: a2V5}",
		"/default":    "spec: {allowedNamespaces: {list: [prod]}}",
		"/unset":      "spec: {allowedNamespaces: null}",
		"/empty-list": "spec: {allowedNamespaces: {list: []}}",
		"/all":        "spec: {allowedNamespaces: {list: null, selector: {}}}",
		"/listed":     "spec: {allowedNamespaces: {list: [dev]}}",
		"/team-b":     "spec: {allowedNamespaces: {selector: {matchLabels: {team: b}}}}",
		"/static":     "spec: {allowedNamespaces: {selector: {matchLabels: {team: a}}}, secretRef: key}",
		"/inner":      "spec: {allowedNamespaces: {}, roleARN: a, sourceIdentityRef: {kind: AWSClusterStaticIdentity, name: static}}",
		"/outer":      "spec: {allowedNamespaces: {}, roleARN: b, sourceIdentityRef: {kind: AWSClusterRoleIdentity, name: inner}}",
		"/escalate":   "spec: {allowedNamespaces: {}, sourceIdentityRef: {kind: AWSClusterStaticIdentity, name: team-b}}",
		"/cycle":      "spec: {allowedNamespaces: {}, sourceIdentityRef: {kind: AWSClusterRoleIdentity, name: cycle}}",
	}}}
	for _, tc := range []struct {
		kind, name, err string
		want            credentialChain
	}{
		{err: "default does not allow namespace dev"},
		{kind: controllerIdentity, name: "unset", err: "does not allow"},
		{kind: controllerIdentity, name: "empty-list", err: "does not allow"},
		{kind: controllerIdentity, name: "all"},
		{kind: "AWSClusterControllerPrincipal", name: "listed"},
		{kind: staticIdentity, name: "missing", err: "does not exist"},
		{kind: roleIdentity, name: "outer", want: credentialChain{keyID: "id", secretKey: "key", roles: []role{{RoleARN: "a"}, {RoleARN: "b"}}}},
		{kind: roleIdentity, name: "escalate", err: "team-b does not allow"},
		{kind: roleIdentity, name: "cycle", err: "part of a cycle"},
		{kind: "Secret", name: "empty", err: "must have the keys"},
		{kind: "ConfigMap", name: "all", err: "not supported"},
	} {
		var from provider.Credentials
		if tc.kind != "" {
			from.Ref = &contract.CredentialReference{Kind: tc.kind, Name: tc.name}
		}
		got, err := c.resolve(t.Context(), "dev", from, 0)
		if tc.err == "" && (err != nil || !reflect.DeepEqual(got, tc.want)) || tc.err != "" && (!provider.IsTerminal(err) || !strings.Contains(err.Error(), tc.err)) {
			t.Errorf("%s %s: got %+v, %v; want %+v, %q", tc.kind, tc.name, got, err, tc.want, tc.err)
		}
	}
}

func TestNetworkDefaultsToOneSubnetPerZone(t *testing.T) {
	var c awsCluster
	if err := yaml.Unmarshal([]byte(`
spec:
  network:
    subnets:
    - {id: not-created, availabilityZone: a, isPublic: true}
    - {id: managed, resourceID: subnet-1, availabilityZone: a, isPublic: true}
    - {id: subnet-2, availabilityZone: a, isPublic: true}
    - {id: subnet-3, availabilityZone: a}
    - {id: subnet-4, availabilityZone: b, isPublic: true, zoneType: availability-zone}
    - {id: subnet-5, availabilityZone: edge, isPublic: true, zoneType: local-zone}
status: {networkStatus: {securityGroups: {apiserver-lb: {id: sg-1}, node: {id: sg-2}}}}`), &c); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		spec         network
		scheme, want string
	}{
		{network{}, api.SchemeInternetFacing, "[subnet-1 subnet-4] [sg-1]"},
		{network{securityGroups: []string{"sg-9"}}, api.SchemeInternal, "[subnet-3] [sg-9]"},
		{network{subnets: []string{"subnet-9"}}, api.SchemeInternal, "[subnet-9] [sg-1]"},
	} {
		if n := tc.spec.withDefaults(c, tc.scheme); fmt.Sprint(n.subnets, n.securityGroups) != tc.want {
			t.Errorf("%+v, %s: got %+v, want %s", tc.spec, tc.scheme, n, tc.want)
		}
	}
}

func TestHealthCheckStaysWithinAWSLimits(t *testing.T) {
	duration := func(d time.Duration) *metav1.Duration { return &metav1.Duration{Duration: d} }
	for in, want := range map[*clusterv1.HealthCheck]healthCheck{
		nil: {protocol: "TCP", port: 80, interval: 5, timeout: 2, healthy: 2, unhealthy: 2},
		{Type: "HTTP", Port: 81, Interval: duration(6500 * time.Millisecond), Timeout: duration(time.Minute), HealthyThreshold: 100, UnhealthyThreshold: 1}: {
			protocol: "HTTP", path: "/", port: 81, interval: 7, timeout: 6, healthy: 10, unhealthy: 2,
		},
	} {
		if got := newHealthCheck(in, 80); !reflect.DeepEqual(got, want) {
			t.Errorf("newHealthCheck(%+v) = %+v, want %+v", in, got, want)
		}
	}
}
