package command

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/bootstrap/internal/render"
	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

const (
	pollInterval = time.Second
	// readyzSuccesses is how often /readyz must succeed in a row, because a load balancer can send
	// the first connections to targets that it has not checked yet.
	readyzSuccesses = 3
)

// serviceState is the JSON output of wait and publish for one Service.
type serviceState struct {
	Namespace      string   `json:"namespace"`
	Name           string   `json:"name"`
	Addresses      []string `json:"addresses"`
	ReadyEndpoints int      `json:"readyEndpoints"`
	// missing says why the Service is not ready, or is empty.
	missing string
}

// readiness defines when a Service is ready.
type readiness struct {
	endpoints int
	readyz    bool
}

// newWait returns the command "wait", which tells an installer when the load balancers serve the API, so that it
// can stop the temporary control plane on the bootstrap host.
func newWait(clouds Clouds) *cobra.Command {
	in := &invocation{clouds: clouds}
	cmd := &cobra.Command{
		Use:   "wait",
		Short: "Wait until the Services' load balancers serve the API",
		Long: `Wait until each Service has an ingress address and a ready endpoint. After that, you can stop
the bootstrap control plane. The bootstrap host's API server must not be an endpoint of the Services.`,
		Example: "  fairlead-bootstrap wait --readyz --min-endpoints 2",
	}
	var want readiness
	names := cmd.Flags().StringSlice("service", nil, "NAMESPACE/NAME of each Service (default: those that render writes)")
	cmd.Flags().IntVar(&want.endpoints, "min-endpoints", 1, "number of ready endpoints that each Service needs")
	cmd.Flags().BoolVar(&want.readyz, "readyz", false, "also require that /readyz succeeds through each address, for Services with the API port")
	api := in.addKubeFlags(cmd)
	return in.bind(cmd, "table", func(ctx context.Context) error {
		services := []serviceState{}
		for _, s := range *names {
			namespace, name, _ := strings.Cut(s, "/")
			if namespace == "" || name == "" {
				return fmt.Errorf("--service is %q: use NAMESPACE/NAME", s)
			}
			services = append(services, serviceState{Namespace: namespace, Name: name})
		}
		if len(services) == 0 {
			for _, t := range render.Targets(in.cluster) {
				services = append(services, serviceState{Namespace: t.Namespace, Name: t.Name})
			}
		}
		if want.endpoints < 1 {
			return fmt.Errorf("--min-endpoints is %d: use at least 1", want.endpoints)
		}
		if len(services) == 0 {
			in.progress.Print("Nothing to wait for: the load balancers are user-managed")
		} else if err := api.open(); err != nil {
			return err
		}
		return in.wait(ctx, api, services, want)
	})
}

// wait polls the API's Services until all of them are ready in the same poll, and then prints them. Meanwhile, it
// logs each change in a Service's readiness. If ctx ends first, the error says what each Service lacked.
func (in *invocation) wait(ctx context.Context, api *connection, services []serviceState, want readiness) error {
	var missing []string
	for {
		next := slices.Clone(services)
		for i := range next {
			next[i].missing = in.observe(ctx, api, &next[i], want)
		}
		first := missing == nil
		// An interrupted poll must not replace the causes that an earlier poll found. If the first poll
		// is interrupted, its results are the only causes, so record them before returning.
		if ctx.Err() != nil && !first {
			return fmt.Errorf("the Services are not ready:\n%s", strings.Join(missing, "\n"))
		}
		missing = []string{}
		rows := [][]string{{"NAMESPACE", "NAME", "ADDRESSES", "READY ENDPOINTS"}}
		for i, s := range next {
			line := fmt.Sprintf("Service %s/%s is ready", s.Namespace, s.Name)
			if s.missing != "" {
				line = fmt.Sprintf("Service %s/%s %s", s.Namespace, s.Name, s.missing)
				missing = append(missing, line)
			}
			if first || s.missing != services[i].missing {
				in.progress.Print(line)
			}
			rows = append(rows, []string{s.Namespace, s.Name, describe(s.Addresses), fmt.Sprint(s.ReadyEndpoints)})
		}
		services = next
		if len(missing) == 0 {
			return in.print(map[string]any{"services": services}, rows)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pollInterval):
		}
	}
}

// observe reads a Service's addresses and its number of ready endpoints into s. It returns why the Service does not
// meet want yet, such as "is being deleted", or "" if the Service is ready.
func (in *invocation) observe(ctx context.Context, api *connection, s *serviceState, want readiness) (missing string) {
	service, err := api.CoreV1().Services(s.Namespace).Get(ctx, s.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return `does not exist: apply the output of "fairlead-bootstrap render"`
	}
	var list *discoveryv1.EndpointSliceList
	if err == nil {
		list, err = api.DiscoveryV1().EndpointSlices(s.Namespace).List(ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + s.Name})
	}
	if err != nil {
		return fmt.Sprintf("cannot be read: %v", err)
	}
	ready := map[discoveryv1.AddressType]sets.Set[string]{} // A dual-stack Pod is listed once per family.
	s.Addresses, s.ReadyEndpoints = ingress(service), 0
	for _, slice := range list.Items {
		for _, e := range slice.Endpoints {
			if ptr.Deref(e.Conditions.Ready, true) {
				ready[slice.AddressType] = ready[slice.AddressType].Union(sets.New(e.Addresses[0]))
				s.ReadyEndpoints = max(s.ReadyEndpoints, len(ready[slice.AddressType]))
			}
		}
	}
	var lacks []string
	if service.DeletionTimestamp != nil {
		return "is being deleted"
	}
	if len(s.Addresses) == 0 {
		lacks = append(lacks, "no ingress address")
	}
	if s.ReadyEndpoints < want.endpoints {
		lacks = append(lacks, fmt.Sprintf("%d of %d ready endpoints", s.ReadyEndpoints, want.endpoints))
	}
	if len(lacks) > 0 {
		return fmt.Sprintf(`has %s: see its events, or run "fairlead-bootstrap check"`, strings.Join(lacks, " and "))
	}
	i := slices.IndexFunc(service.Spec.Ports, func(p corev1.ServicePort) bool {
		// A rendered Service can have another port than --api-port.
		return p.Port == in.cluster.APIPort || p.Name == "https" && (s.Name == render.ExternalName || s.Name == render.InternalName)
	})
	if want.readyz && i >= 0 {
		for _, host := range slices.Repeat(s.Addresses, readyzSuccesses) {
			if err := api.readyz(ctx, host, service.Spec.Ports[i].Port); err != nil {
				return fmt.Sprintf("does not answer /readyz: %v", err)
			}
		}
	}
	return ""
}
