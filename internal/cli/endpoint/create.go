package endpoint

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	fieldManager = "fairlead-endpoint"
	pollInterval = 200 * time.Millisecond
	// failureGrace is how long a LoadBalancer must report a failure before Create gives up. The manager may see
	// the LoadBalancer before its pool, and needs a moment to replace an address that another host has.
	failureGrace = 10 * time.Second
	// progressDelay keeps the usual, short wait from printing anything.
	progressDelay = 3 * time.Second
)

// Prepare reads the hub and returns the objects of the requested endpoint, with notes for the user. It changes
// nothing. Besides the errors of Plan, it refuses the address of the hub's own API server.
func Prepare(ctx context.Context, hub *inspect.Hub, r Request) (_ Objects, notes []string, _ error) {
	existing, err := hub.ReadNamespace(ctx, Namespace)
	if err != nil {
		return Objects{}, nil, err
	}
	objects, err := Plan(existing, r)
	if err != nil {
		return Objects{}, nil, err
	}

	if r.Address.IsValid() && install.IsOwnEndpoint(ctx, hub.Client, net.DefaultResolver, hub.Server(), r.Address) {
		return Objects{}, nil, fmt.Errorf("%s is the endpoint of the hub itself, which would not start after a power cut if its own proxies served it. %s",
			r.Address, install.OwnEndpointFix)
	}
	return objects, notesFor(existing, objects.LoadBalancer), nil
}

// notesFor warns if the proxies of l are the Pods of the hub's chart.
func notesFor(hub *inspect.Objects, l *clusterv1.LoadBalancer) []string {
	_, class := hub.ClassOf(l)
	if class.Spec.Proxy == nil {
		return nil
	}

	needsHub := func(p *v1alpha1.Proxy) bool {
		return p.Spec.Pool == class.Spec.Proxy.Pool && p.Annotations[v1alpha1.AnnotationNode] != ""
	}
	if !slices.ContainsFunc(hub.Proxies, needsHub) {
		return nil
	}
	return []string{fmt.Sprintf("The proxies of class %s do not start without the hub. Production needs a separate pool: "+
		`see the guide "Run proxies for control planes", and pass its class with --class.`, class.Name)}
}

func isEndpoint(o client.Object, name string) bool {
	return o.GetLabels()[v1alpha1.LabelEndpoint] == name
}

// Create writes the objects of an endpoint, and waits until the proxies serve its address or that has failed. It
// does not wait for a healthy API server. It can be repeated, but returns an error if the endpoint exists with
// other settings. progress gets a message whenever the reason for a long wait changes.
func Create(ctx context.Context, hub *inspect.Hub, objects Objects, progress func(string)) (Result, error) {
	var missing []client.Object
	for _, want := range objects.all() {
		exists, err := checkExisting(ctx, hub.Client, want)
		if err != nil {
			return Result{}, err
		}
		if !exists {
			missing = append(missing, want.DeepCopyObject().(client.Object))
		}
	}

	for _, o := range missing {
		kind := o.GetObjectKind().GroupVersionKind().Kind
		if l, ok := o.(*clusterv1.LoadBalancer); ok && len(l.Spec.Addresses) == 0 {
			l.Annotations = map[string]string{v1alpha1.AnnotationAwaitsPublication: "true"}
		}
		err := hub.Client.Create(ctx, o.DeepCopyObject().(client.Object), client.FieldOwner(fieldManager))
		if apierrors.IsAlreadyExists(err) { // Another command was faster, or a retried request had arrived.
			_, err = checkExisting(ctx, hub.Client, o)
		}
		if err != nil {
			return Result{}, fmt.Errorf("creating %s %s: %w", kind, o.GetName(), err)
		}
	}

	result, err := waitForAddress(ctx, hub.Client, objects.LoadBalancer.Name, progress)
	if err != nil || result.State != Ready {
		return result, err
	}
	return result, fixAddress(ctx, hub.Client, objects.LoadBalancer)
}

// checkExisting reports whether an object of an endpoint exists. It returns an error if the object differs from
// want in a setting of the request.
func checkExisting(ctx context.Context, hub client.Client, want client.Object) (exists bool, _ error) {
	kind := want.GetObjectKind().GroupVersionKind()
	empty, err := hub.Scheme().New(kind)
	if err != nil {
		return false, err
	}
	have := empty.(client.Object)
	err = hub.Get(ctx, client.ObjectKeyFromObject(want), have)
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("reading %s %s: %w", kind.Kind, want.GetName(), err)
	}

	name := want.GetLabels()[v1alpha1.LabelEndpoint]
	if !isEndpoint(have, name) {
		return true, fmt.Errorf("the hub already has a %s %s that belongs to no endpoint; choose another name", kind.Kind, want.GetName())
	}
	if have.GetDeletionTimestamp() != nil {
		return true, fmt.Errorf("the endpoint %s is still being deleted; finish that with kubectl fairlead endpoint delete %[1]s", name)
	}
	if difference := describeDifference(have, want); difference != "" {
		return true, fmt.Errorf("the endpoint %s already exists with %s", name, difference)
	}
	return true, nil
}

// describeDifference returns a phrase that says how two objects of one kind differ and what to do, or "".
func describeDifference(have, want client.Object) string {
	switch have := have.(type) {
	case *v1alpha1.AddressPool:
		if !slices.Equal(have.Spec.Ranges, want.(*v1alpha1.AddressPool).Spec.Ranges) {
			return "the address " + strings.Join(have.Spec.Ranges, ", ") + "; to change that, delete the endpoint first"
		}

	case *v1alpha1.TargetGroup:
		servers := serversOf(have)
		if !sets.New(servers...).Equal(sets.New(serversOf(want.(*v1alpha1.TargetGroup))...)) {
			return "the API servers " + cmp.Or(strings.Join(servers, ", "), "removed") + "; change them with add-server and remove-server"
		}

	case *clusterv1.LoadBalancer:
		spec := want.(*clusterv1.LoadBalancer).Spec
		if !equality.Semantic.DeepEqual(have.Spec.Ports, spec.Ports) || !slices.Equal(have.Spec.SourceRanges, spec.SourceRanges) {
			return fmt.Sprintf("other ports or source ranges; change them with kubectl -n %s edit loadbalancer %s", Namespace, have.Name)
		}
	}
	return ""
}

func serversOf(g *v1alpha1.TargetGroup) []string {
	servers := []string{}
	for i := range g.Spec.Targets {
		servers = append(servers, g.Spec.Targets[i].PrimaryAddress())
	}
	return servers
}

// waitForAddress polls the LoadBalancer of an endpoint until its state is final, or ctx ends.
func waitForAddress(ctx context.Context, hub client.Reader, name string, progress func(string)) (Result, error) {
	started := time.Now()
	lastWaiting := started
	result, printed := Result{Name: name, State: Pending}, ""
	for {
		l := &clusterv1.LoadBalancer{}
		err := hub.Get(ctx, client.ObjectKey{Namespace: Namespace, Name: name}, l)
		if ctx.Err() != nil {
			return result, nil
		}
		if err != nil {
			return result, fmt.Errorf("reading LoadBalancer %s/%s: %w", Namespace, name, err)
		}

		result = describe(l)
		if result.State == Pending {
			lastWaiting = time.Now()
		}
		if result.State == Ready || result.State == AwaitingTakeover || time.Since(lastWaiting) > failureGrace {
			return result, nil
		}
		if result.Message != printed && time.Since(started) > progressDelay {
			printed = result.Message
			progress(printed)
		}

		select {
		case <-ctx.Done():
		case <-time.After(pollInterval):
		}
	}
}

// describe returns the state of an endpoint according to the status of its LoadBalancer.
func describe(l *clusterv1.LoadBalancer) Result {
	result := Result{Name: l.Name, Class: l.Spec.ClassName, State: Pending}
	if len(l.Status.Addresses) > 0 {
		result.Host = l.Status.Addresses[0].Value
		result.Port = translate.Ports(l)[0].Port
		result.Endpoint = net.JoinHostPort(result.Host, strconv.Itoa(int(result.Port)))
	}

	ready := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionReady, l.Generation)
	degraded := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionDegraded, l.Generation)
	isDegraded := degraded != nil && degraded.Status == metav1.ConditionTrue
	switch {
	case ready == nil:
		result.Message = "The manager has not processed the LoadBalancer yet."
	case ready.Reason == clusterv1.ReasonDuplicateAddress && !translate.AwaitsPublication(l):
		result.State, result.Message = AwaitingTakeover, ready.Message
	case ready.Status != metav1.ConditionTrue && clusterv1.IsTransient(ready.Reason):
		result.Message = ready.Message
	case ready.Status != metav1.ConditionTrue:
		result.State, result.Message = Failed, ready.Message
	case isDegraded && preventsUse(degraded.Reason):
		result.State, result.Message = Failed, degraded.Message
	default:
		result.State = Ready
	}
	return result
}

// preventsUse reports whether a reason of the condition Degraded would stop clients even if the API servers ran.
func preventsUse(reason string) bool {
	return translate.IsAddressFailure(reason) || slices.Contains([]string{
		clusterv1.ReasonNotServed, clusterv1.ReasonPartiallyServed, clusterv1.ReasonTargetNotAllowed,
	}, reason)
}

// fixAddress ends the period in which the manager may replace the address of l, because the user is about to put
// it into certificates.
func fixAddress(ctx context.Context, hub client.Client, l *clusterv1.LoadBalancer) error {
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:null}}}`, v1alpha1.AnnotationAwaitsPublication)
	if err := hub.Patch(ctx, l.DeepCopy(), client.RawPatch(types.MergePatchType, patch), client.FieldOwner(fieldManager)); err != nil {
		return fmt.Errorf("updating LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return nil
}

// Manifest returns the objects as one List, without the fields that the API server sets.
func (o Objects) Manifest() map[string]any {
	item := func(t metav1.TypeMeta, m metav1.ObjectMeta, spec any) map[string]any {
		return map[string]any{"apiVersion": t.APIVersion, "kind": t.Kind, "metadata": m, "spec": spec}
	}

	var items []map[string]any
	if o.Pool != nil {
		items = append(items, item(o.Pool.TypeMeta, o.Pool.ObjectMeta, o.Pool.Spec))
	}
	items = append(items,
		item(o.Servers.TypeMeta, o.Servers.ObjectMeta, o.Servers.Spec),
		item(o.LoadBalancer.TypeMeta, o.LoadBalancer.ObjectMeta, o.LoadBalancer.Spec),
	)
	return map[string]any{"apiVersion": "v1", "kind": "List", "items": items}
}

// WriteText lists the objects of a dry run.
func (o Objects) WriteText(w io.Writer) error {
	p := output.NewPrinter(w)
	for _, object := range o.all() {
		name := strings.TrimPrefix(client.ObjectKeyFromObject(object).String(), "/")
		p.Line("Would create %s %s.", object.GetObjectKind().GroupVersionKind().Kind, name)
	}
	p.Line("Dry run: nothing was changed. Add -o yaml to print the objects.")
	return p.Err()
}
