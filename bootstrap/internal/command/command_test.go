package command

import (
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "rewrite the golden files")

const (
	both    = " --public-address 203.0.113.1 --private-address 10.0.0.4"
	names   = " --platform generic --api-name api.example.com --internal-api-name api-int.example.com" + both
	records = "dns print" + names
	applies = "dns apply --stage 3 --view private --powerdns-url http://127.0.0.1:1" + names
	generic = "render --platform generic --profile openshift"
	aws     = "render --platform aws --infra-id demo --addresses-file testdata/aws-addresses.json"
)

// run runs the command without clouds, so it panics if the command does not stay offline.
func run(t *testing.T, args string) (stdout, stderr string, err error) {
	var out, progress strings.Builder
	root := NewRoot(nil, Zones{})
	root.SetArgs(strings.Fields(args))
	root.SetOut(&out)
	root.SetErr(&progress)
	err = root.ExecuteContext(t.Context())
	return out.String(), progress.String(), err
}

func TestRenderMatchesGoldenFiles(t *testing.T) {
	for name, args := range map[string]string{
		"azure":             "render --install-dir ../../examples/azure --ip-families IPv6,IPv4 --public-address 2001:db8::1 --private-address fd00::4" + both,
		"gcp":               "render --platform gcp --infra-id demo" + both,
		"aws":               aws + " --profile openshift",
		"aws-lb-controller": aws + " --controller aws-load-balancer-controller --ip-families IPv4,IPv6",
		"fairlead":          generic + both,
		"metallb":           generic + " --controller metallb" + both,
		"options": "render --platform generic --publish Internal --private-address 10.0.0.4 --api-port 443 --external-traffic-policy Cluster" +
			" --class fairlead.dev/api --annotation fairlead.dev/target-type=Pod",
	} {
		t.Run(name, func(t *testing.T) {
			got, _, err := run(t, args)
			path := filepath.Join("testdata", name+".yaml")
			if err == nil && *update {
				err = os.WriteFile(path, []byte(got), 0o644)
			}
			if err != nil {
				t.Fatal(err)
			}
			want, err := os.ReadFile(path)
			if diff := cmp.Diff(string(want), got); err != nil || diff != "" {
				t.Errorf("%v\n%s", err, diff)
			}
		})
	}
}

func TestDNSRecordsFollowTheStages(t *testing.T) {
	for args, want := range map[string]string{
		"--stage 1":                    "public api 203.0.113.1 private api 10.0.0.5,10.0.0.4 private api-int 10.0.0.5,10.0.0.4",
		"--stage 3":                    "public api 203.0.113.1 private api 10.0.0.4 private api-int 10.0.0.4",
		"--stage 2 --publish Internal": "public api <none> private api 10.0.0.5,10.0.0.4 private api-int 10.0.0.5,10.0.0.4",
		"--stage 3 --publish Internal --view single": "single api 10.0.0.4 single api-int 10.0.0.4",
		"--stage 1 --user-managed --view private":    "private api 10.0.0.4 private api-int 10.0.0.4",
	} {
		out, _, err := run(t, records+" --bootstrap-address 10.0.0.5 "+args)
		if got := strings.Join(strings.Fields(strings.ReplaceAll(out, ".example.com", "")), " "); err != nil || got != "VIEW NAME ADDRESSES "+want {
			t.Errorf("%s: got %q and %v, want %q", args, got, err, want)
		}
	}
}

func TestCommandsFailWithoutOutput(t *testing.T) {
	for args, want := range map[string]string{
		generic + " --public-address 203.0.113.1":                         "set --private-address, or --user-managed",
		generic + " --private-address 10.0.0.4":                           "set --public-address, or --publish Internal",
		generic + " --private-address 10.0.0.4 --public-address 10.0.0.4": "both the public and the private address",
		generic + both + ",10.0.0.5":                                      "needs one private IPv4 address but has 2",
		generic + both + "/24":                                            `--private-address is "10.0.0.4/24"`,
		generic + both + " --annotation key":                              "use KEY=VALUE",
		generic + both + " -o table":                                      `--output is "table"`,
		generic + both + " --output-dir absent --dry-run":                 "set --output-dir to an existing",
		generic + " --addresses-file testdata/gcp.yaml":                   "testdata/gcp.yaml is malformed",
		aws + " --infra-id other":                                         "this cluster's address is other-rsvd-public-ipv4",
		records + " --stage 4":                                            `--stage is "4"`,
		records + " --stage 2":                                            "set --bootstrap-address",
		records + " --stage 2 --bootstrap-address fd00::5":                "use an address in one of the families",
		"dns print --platform generic --stage 3" + both:                   "set --api-name and --internal-api-name",
		applies + " --zone example.org":                                   "is not in the zone",
		applies + " --zone example.com --secret-file absent":              "set --secret-file",
		records + " --stage 2 --bootstrap-address 10.0.0.4":               "the bootstrap host's own address",
		"dns aply":    "unknown command",
		"check --pre": "nothing to check",
		"check --pre --private-address 10.0.0.4 --public-address 10.0.0.4": "both the public and the private address",
		"wait --service internal-lb":                                       "use NAMESPACE/NAME",
		"wait --kubeconfig absent":                                         "set --kubeconfig",
		"unpublish --user-managed":                                         "on your own load balancer",
		"render --platform aws --infra-id demo" + both:                     "set --addresses-file",
	} {
		if out, _, err := run(t, args); err == nil || !strings.Contains(err.Error(), want) || out != "" {
			t.Errorf("%s: got output %q and error %v, want only an error with %q", args, out, err, want)
		}
	}
}

func TestCommandsSayWhenThereIsNothingToDo(t *testing.T) {
	for args, want := range map[string]string{
		"render --install-dir ../../examples/azure --user-managed":  "Nothing to render: the load balancers are user-managed",
		"reserve --install-dir ../../examples/azure --user-managed": "Nothing to reserve: the load balancers are user-managed",
		"reserve --platform generic":                                "Nothing to reserve on the generic platform",
		"wait --user-managed":                                       "Nothing to wait for",
		"release --platform generic":                                "Nothing to release",
	} {
		if out, progress, err := run(t, args); err != nil || out != "" || !strings.Contains(progress, want) {
			t.Errorf("%s: got output %q, progress %q and error %v, want only the message %q", args, out, progress, err, want)
		}
	}
}

func TestOutputDirHoldsAllServicesOrNone(t *testing.T) {
	dir := t.TempDir()
	step := func(args string, wantErr bool, want string) {
		t.Helper()
		_, _, err := run(t, generic+both+" --output-dir "+dir+args)
		files, _ := filepath.Glob(dir + "/*")
		got := strings.NewReplacer(dir+"/99_fairlead-", "", ".yaml", "").Replace(strings.Join(files, " "))
		if (err != nil) != wantErr || got != want {
			t.Fatalf("with %q: got files %q and error %v, want %q", args, got, err, want)
		}
	}
	step(" --dry-run", false, "")

	obstacle := filepath.Join(dir, "99_fairlead-internal-lb.yaml")
	if err := os.Mkdir(obstacle, 0o755); err != nil {
		t.Fatal(err)
	}
	step("", true, "internal-lb")
	if err := os.Remove(obstacle); err != nil {
		t.Fatal(err)
	}

	step("", false, "external-lb internal-lb-machine-config-server internal-lb")
	step(" --publish Internal", false, "internal-lb-machine-config-server internal-lb")
}

func TestCommandsFailOnAMismatchedCluster(t *testing.T) {
	service := func(name, ip string) string {
		return fmt.Sprintf(`{"metadata": {"name": %q}, "spec": {"ports": [{"name": "https", "port": 1}]}, "status": {"loadBalancer": {"ingress": [{"ip": %q}]}}}`, name, ip)
	}
	internal, external := service("internal-lb", "127.0.0.1"), service("external-lb", "203.0.113.1")
	objects := map[string]string{
		"/api/v1/namespaces/kube-system/services":                         `{"items": [` + internal + "," + external + "]}",
		"/api/v1/namespaces/kube-system/services/internal-lb":             internal,
		"/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices": `{"items": [{"endpoints": [{"addresses": ["10.0.0.9"]}]}]}`,
	}
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if objects[r.URL.Path] == "" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, objects[r.URL.Path])
	}))
	defer api.Close()
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	if err := os.WriteFile(kubeconfig, fmt.Appendf(nil, "current-context: c\ncontexts: [{name: c, context: {cluster: c}}]\nclusters: [{name: c, cluster: {server: %q}}]", api.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"unpublish --profile openshift":                                "set --profile",
		"publish --public-address 127.0.0.1":                           "is the address of Service kube-system/internal-lb",
		"publish --public-address 203.0.113.2":                         `run "unpublish" first`,
		"wait --readyz --service kube-system/internal-lb --timeout 2s": "does not answer /readyz",
	} {
		if out, _, err := run(t, args+" --kubeconfig "+kubeconfig); err == nil || !strings.Contains(err.Error(), want) || out != "" {
			t.Errorf("%s: got output %q and error %v, want only an error with %q", args, out, err, want)
		}
	}
}

func TestWaitReportsCauseIfFirstPollTimesOut(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		<-r.Context().Done()
	}))
	defer api.Close()
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	config := fmt.Appendf(nil, "current-context: c\ncontexts: [{name: c, context: {cluster: c}}]\nclusters: [{name: c, cluster: {server: %q}}]", api.URL)
	if err := os.WriteFile(kubeconfig, config, 0o600); err != nil {
		t.Fatal(err)
	}

	_, _, err := run(t, "wait --service kube-system/internal-lb --timeout 200ms --kubeconfig "+kubeconfig)
	if want := "Service kube-system/internal-lb cannot be read"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want one with %q", err, want)
	}
}
