//go:build long

package test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/command"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const infraID = "demo"

// simulator is a cloud that holds the network of the cluster infraID.
type simulator struct {
	clouds command.Clouds
	zones  command.Zones
	// records is the content of the zone example.com, on Azure and GCP.
	records *zone
	// status and config are this platform's part of the Infrastructure object and the install config.
	status, config string
	// secret is the data of the credentials Secret, and password is a confidential part of it.
	secret   map[string]string
	password string
	// flags describe the same cluster without an install directory, and env has its credentials.
	flags string
	env   map[string]string
	// perSlot is the number of addresses for each scope and family.
	perSlot int
	// reserved lists the IP addresses that the cloud holds, without using the code under test.
	reserved func() []string
	// attach makes a Service's load balancer, or else some other resource, use an address.
	attach func(a address.Address, service bool) (detach func())
	// disown makes the public IPv4 address look as if someone else had created it.
	disown func(a address.Address)
}

// cli runs commands for one cluster.
type cli struct {
	*simulator
	t    *testing.T
	args string
}

func (s *simulator) openShift(t *testing.T, publish, families, args string) cli {
	var networks []string
	for family := range strings.SplitSeq(families, ",") {
		networks = append(networks, map[string]string{"IPv4": "{cidr: 10.0.0.0/16}", "IPv6": `{cidr: "fd00::/48"}`}[family])
	}
	secret := corev1.Secret{Data: map[string][]byte{}}
	for key, value := range s.secret {
		secret.Data[key] = []byte(value)
	}
	dir := t.TempDir()
	write(t, dir+"/manifests/cluster-infrastructure-02-config.yml", fmt.Sprintf("status: {infrastructureName: %s, platformStatus: {%s}}", infraID, s.status))
	write(t, dir+"/manifests/cluster-config.yaml",
		fmt.Sprintf("data: {install-config: '{publish: %s, networking: {machineNetwork: [%s]}, platform: {%s}}'}", publish, strings.Join(networks, ","), s.config))
	write(t, dir+"/openshift/99_cloud-creds-secret.yaml", marshal(t, secret))
	return cli{s, t, "--install-dir " + dir + " " + args}
}

func (s *simulator) kubeadm(t *testing.T, args string) cli {
	for key, value := range s.env {
		t.Setenv(key, value)
	}
	return cli{s, t, s.flags + " --infra-id " + infraID + " " + args}
}

func write(t *testing.T, path, content string) string {
	t.Helper()
	kubetest.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	kubetest.Must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func marshal(t *testing.T, v any) string {
	t.Helper()
	data, err := json.Marshal(v)
	kubetest.Must(t, err)
	return string(data)
}

func (c cli) run(args string) (string, error) {
	c.t.Helper()
	var out, progress strings.Builder
	root := command.NewRoot(c.clouds, c.zones)
	root.SetArgs(strings.Fields(args + " " + c.args))
	root.SetOut(&out)
	root.SetErr(&progress)
	err := root.ExecuteContext(c.t.Context())
	if c.password != "" && strings.Contains(fmt.Sprint(&out, &progress, err), c.password) {
		c.t.Errorf("%s printed a credential", args)
	}
	return out.String(), err
}

func (c cli) succeed(args string) string {
	c.t.Helper()
	out, err := c.run(args)
	if err != nil {
		c.t.Fatalf("%s: %v", args, err)
	}
	return out
}

func (c cli) fail(args, want string) {
	c.t.Helper()
	if out, err := c.run(args); err == nil || !strings.Contains(err.Error(), want) || out != "" {
		c.t.Fatalf("%s: got output %q and error %v, want only an error with %q", args, out, err, want)
	}
}

// change runs reserve or release, which must report n addresses, all with the given action.
func (c cli) change(args string, n int, action address.Action) (addresses []address.Address, output string) {
	c.t.Helper()
	output = c.succeed(args + " -o json")
	var report struct{ Addresses []address.Change }
	kubetest.Must(c.t, json.Unmarshal([]byte(output), &report))
	for _, a := range report.Addresses {
		if a.Action == action {
			addresses = append(addresses, a.Address)
		}
	}
	if len(addresses) != n || len(report.Addresses) != n {
		c.t.Fatalf("%s: got %s, want %d addresses that are %s", args, output, n, action)
	}
	return addresses, output
}

func (c cli) wantReserved(addresses []address.Address) {
	c.t.Helper()
	var want []string
	for _, a := range addresses {
		want = append(want, a.IP.String())
	}
	if got := c.reserved(); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		c.t.Fatalf("the cloud holds %v, want %v", got, want)
	}
}

// validate submits rendered Services to the API server, and returns them as JSON by name.
func validate(t *testing.T, api client.Client, rendered string) map[string]string {
	t.Helper()
	var list unstructured.UnstructuredList
	kubetest.Must(t, list.UnmarshalJSON([]byte(rendered)))
	out := map[string]string{}
	for _, s := range list.Items {
		out[s.GetName()] = marshal(t, s.Object)
		kubetest.Must(t, api.Create(t.Context(), &s, client.DryRunAll, client.FieldValidation("Strict")))
	}
	if out["internal-lb"] == "" {
		t.Fatalf("internal-lb is missing from %s", rendered)
	}
	return out
}

// lifecycle reserves, renders and releases the addresses of a cluster that has this many slots.
func (c cli) lifecycle(api client.Client, slots int) {
	n := slots * c.perSlot
	addresses, saved := c.change("reserve", n, address.Created)
	c.change("reserve", n, address.Unchanged)
	c.wantReserved(addresses)

	rendered := c.succeed("render -o json")
	services := validate(c.t, api, rendered)
	public := false
	for _, a := range addresses {
		want, name := a.IP.String(), "internal-lb"
		if strings.HasPrefix(a.ID, "eipalloc-") {
			want = a.ID
		}
		if a.Scope == address.Public {
			public, name = true, "external-lb"
		}
		if !strings.Contains(services[name], want) {
			c.t.Errorf("%s does not request %s: %s", name, a, services[name])
		}
	}
	if !public && services["external-lb"] != "" {
		c.t.Error("an internal cluster has an external Service")
	}
	offline := cli{&simulator{}, c.t, c.args}
	if got := offline.succeed("render -o json --addresses-file " + write(c.t, c.t.TempDir()+"/addresses.json", saved)); got != rendered {
		c.t.Errorf("offline, got %s, want %s", got, rendered)
	}

	c.change("release", n, address.Deleted)
	c.wantReserved(nil)
}

// refusals checks that each cloud's client recognizes absent, used and foreign addresses.
func (c cli) refusals() {
	n := 2 * c.perSlot
	c.fail("render", "demo-rsvd-public-ipv4")
	c.change("release", 0, address.Deleted)
	addresses, _ := c.change("reserve", n, address.Created)
	public, private := addresses[0], addresses[n-1]

	detach := c.attach(public, false)
	c.fail("render", public.String()+": it is in use by")
	detach()
	for _, a := range []address.Address{public, private} {
		detach := c.attach(a, true)
		c.succeed("render")
		c.fail("release", a.String()+": it is in use by")
		c.wantReserved(addresses)
		detach()
	}

	c.disown(public)
	c.succeed("release")
	c.wantReserved(addresses[:1])
}

func TestBootstrapClouds(t *testing.T) {
	kube := kubetest.StartCluster(t, testkit.Options{DualStack: true})
	kube.Ensure(t, kubetest.Namespace("kube-system"), kubetest.Namespace("openshift-kube-apiserver"), kubetest.Namespace("openshift-machine-config-operator"))
	// A mode is the IP families and any flags.
	type mode struct{ families, args string }
	for _, platform := range []struct {
		name  string
		start func(*testing.T) *simulator
		// check tests the errors and choices that are specific to the platform.
		check func(*testing.T, *simulator)
		modes []mode
	}{
		{"azure", startAzure, checkAzure, []mode{{families: "IPv4"}, {families: "IPv6"}, {families: "IPv4,IPv6"}, {families: "IPv6,IPv4"}}},
		{"gcp", startGCP, checkGCP, []mode{{families: "IPv4"}}},
		{"aws", startAWS, checkAWS, []mode{{families: "IPv4"}, {"IPv4", "--controller=aws-load-balancer-controller"}, {"IPv4,IPv6", "--controller=aws-load-balancer-controller"}}},
	} {
		t.Run(platform.name, func(t *testing.T) {
			s := platform.start(t)
			for _, m := range platform.modes {
				for publish, scopes := range map[string]int{"External": 2, "Internal": 1} {
					t.Run(publish+" "+m.families+m.args, func(t *testing.T) {
						s.openShift(t, publish, m.families, m.args).lifecycle(kube.API, scopes*strings.Count(m.families, "IPv"))
					})
				}
			}
			t.Run("kubeadm", func(t *testing.T) { s.kubeadm(t, "").lifecycle(kube.API, 2) })
			t.Run("refusals", func(t *testing.T) { s.openShift(t, "External", "IPv4", "").refusals() })
			t.Run("specifics", func(t *testing.T) { platform.check(t, s) })
		})
	}
	t.Run("generic", func(t *testing.T) {
		c := cli{&simulator{}, t, "--platform generic --public-address 203.0.113.1,2001:db8::1 --private-address 10.0.0.4,fd00::4"}
		for _, args := range []string{"--profile kubeadm", "--profile openshift", "--profile openshift --controller metallb"} {
			for _, families := range []string{"IPv4", "IPv6", "IPv4,IPv6"} {
				validate(t, kube.API, c.succeed("render -o json --ip-families "+families+" "+args))
			}
		}
	})
}
