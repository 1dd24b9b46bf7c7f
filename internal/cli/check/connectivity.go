package check

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ConnectivityPort is the port of the connectivity check's Pod, and the default for its Service.
const ConnectivityPort = 8080

const (
	// requestTimeout is how long a programmed address may take to answer.
	requestTimeout = 30 * time.Second
	// hostnameTimeout replaces it for a hostname, which a cloud can publish minutes before it resolves.
	hostnameTimeout = 4 * time.Minute
	// refusalTimeout is how long the Service may report a problem that needs a change of configuration. A new Service
	// can have one briefly, such as a lack of targets.
	refusalTimeout = 30 * time.Second
	// cleanupTimeout starts when the check ends, so that cleanup also follows a timeout.
	cleanupTimeout = 3 * time.Minute
	// createGracePeriod is how long the creation of the namespace can continue after the check ends.
	createGracePeriod = 10 * time.Second
)

// ConnectivityOptions configures Connectivity.
type ConnectivityOptions struct {
	// Image overrides the agent's image. Class overrides the tenant's default LoadBalancerClass.
	Image, Class string
	// Port is the port of the Service.
	Port uint16
	// Timeout limits the check, excluding cleanup.
	Timeout  time.Duration
	Progress func(string)
}

// connectivityCheck is one run of Connectivity.
type connectivityCheck struct {
	ConnectivityOptions
	hub       *inspect.Hub
	client    client.Client
	report    *Report
	namespace string
	// nonce is the name of the Pod, and its response. No request contains it.
	nonce string
}

// Connectivity exposes a Pod in a temporary namespace, requests it from this machine and from a Pod
// in the hub, and adds the results to r. It deletes its namespaces even if ctx is canceled. It returns an
// error only if it cannot start the check.
func Connectivity(ctx context.Context, hub *inspect.Hub, t *inspect.Tenant, o ConnectivityOptions, r *Report) error {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	random := strings.ToLower(rand.Text())
	c := &connectivityCheck{
		ConnectivityOptions: o,
		hub:                 hub,
		client:              t.Client,
		report:              r,
		namespace:           "fairlead-check-" + random[:6],
		nonce:               "check-" + random[6:18],
	}

	agent, key := &appsv1.Deployment{}, types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-agent"}
	found, err := t.Read(ctx, key, agent, "Deployment "+key.String())
	if err != nil {
		return err
	}
	if !found && o.Image == "" {
		c.add(output.Broken, "Deployment "+key.String(), "not found, so the cluster has no agent",
			"Select a tenant cluster with --tenant-context, or install the agent with fairlead join. If the agent runs elsewhere, set --image to the Fairlead image.")
		return nil
	}
	if found && o.Class == "" && !install.IsDefaultController(agent) {
		// Another controller would create a load balancer, which may be public and cost money.
		c.add(output.Broken, "Service", "not created, because the agent serves only Services with a class",
			"Set --class to a LoadBalancerClass of the hub, such as edge.")
		return nil
	}

	return c.withNamespace(ctx, func() { c.run(ctx, c.pod(agent.Spec.Template.Spec)) })
}

// withNamespace creates the namespace, calls use, and deletes the namespace.
func (c *connectivityCheck) withNamespace(ctx context.Context, use func()) error {
	// A canceled request could create the namespace after cleanup has looked for it.
	create, cancelCreate := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelCreate()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(createGracePeriod, cancelCreate) })
	defer stop()
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: c.namespace, Labels: map[string]string{"pod-security.kubernetes.io/enforce": "restricted"}}}
	if err := c.client.Create(create, namespace); err != nil {
		if apierrors.ReasonForError(err) == metav1.StatusReasonUnknown {
			c.cleanUp(ctx, namespace) // Only the response may have been lost.
		}
		return fmt.Errorf("creating namespace %s for the connectivity check: %w", c.namespace, err)
	}
	defer c.cleanUp(ctx, namespace)
	use()
	return nil
}

func (c *connectivityCheck) add(state output.State, object, message, fix string) {
	c.report.add(Result{Area: areaConnectivity, Object: object, State: state, Message: message, Fix: fix})
	c.report.OK = c.report.OK && !state.IsFailing()
}

// run performs the steps of "fairlead check --connectivity", and records a result for each. It creates the test Pod
// and its Service, waits for both, and then requests the address from this machine and from the hub.
func (c *connectivityCheck) run(ctx context.Context, pod *corev1.Pod) {
	fail := func(object string, err error, fix string) {
		if errors.Is(ctx.Err(), context.Canceled) {
			err, fix = fmt.Errorf("interrupted: %w", err), "Run the check again."
		}
		c.add(output.Broken, object, err.Error(), fix)
	}
	svc := c.service()
	if err := c.create(ctx, v1alpha1.SystemNamespace, pod, svc); err != nil {
		fail("Namespace "+c.namespace, err, "Use a cluster administrator's kubeconfig, and check the cluster's admission policies and quotas.")
		return
	}

	image := pod.Spec.Containers[0].Image
	if err := c.wait(ctx, "the Pod in namespace "+c.namespace+" to start", func() error { return c.podProblem(ctx, pod) }); err != nil {
		fail("Pod", err, "Check that a node can run Pods and pull "+image+". If that image is older than the CLI, set --image to a newer one.")
		return
	}
	c.add(output.OK, "Pod", "running on node "+pod.Spec.NodeName, "")

	if err := c.awaitAddress(ctx, svc); err != nil {
		fix := "Check the agent's logs. If the agent serves only Services with spec.loadBalancerClass, set --class."
		if x := meta.FindStatusCondition(svc.Status.Conditions, feedback.ConditionProgrammed); x != nil {
			fix = cmp.Or(output.Fix(x.Reason), "Run fairlead status to list the problems in the hub.")
		}
		fail("Service", err, fix)
		return
	}
	host := cmp.Or(svc.Status.LoadBalancer.Ingress[0].IP, svc.Status.LoadBalancer.Ingress[0].Hostname)
	c.add(output.OK, "Service", "has address "+host, "")

	url := "http://" + net.JoinHostPort(host, strconv.Itoa(int(c.Port)))
	if err := c.awaitNonce(ctx, url, responseTimeout(host)); err != nil {
		fail(url, fmt.Errorf("the request from this machine failed: %w", err),
			"Check that this machine has a route to the address, that no other host uses it, and that firewalls and NetworkPolicies allow the traffic. To test the route, run the check from the proxies' subnet.")
	} else {
		c.add(output.OK, url, "the Pod answered a request from this machine", "")
	}

	if ctx.Err() == nil {
		c.requestFromHub(ctx, host, url)
	}
}

// awaitAddress waits until Fairlead serves s, and refreshes s. It gives up early if waiting cannot help.
func (c *connectivityCheck) awaitAddress(ctx context.Context, s *corev1.Service) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	lastHopeful := time.Now()
	return c.wait(ctx, "the Service to get an address", func() error {
		problem := c.serviceProblem(ctx, s)
		if !isRefused(s) {
			lastHopeful = time.Now()
		}
		if time.Since(lastHopeful) > refusalTimeout {
			cancel()
		}
		return problem
	})
}

// isRefused reports whether s is not served because of how the hub or the cluster is set up. Other problems can end
// by themselves after minutes, as when a cloud creates a load balancer.
func isRefused(s *corev1.Service) bool {
	programmed := meta.FindStatusCondition(s.Status.Conditions, feedback.ConditionProgrammed)
	if programmed == nil {
		return false
	}

	switch programmed.Reason {
	case clusterv1.ReasonNoTargets, clusterv1.ReasonTargetNotAllowed, clusterv1.ReasonNoProxies, clusterv1.ReasonSuspended,
		clusterv1.ReasonNoClass, clusterv1.ReasonClassNotFound, clusterv1.ReasonClassNotAllowed, clusterv1.ReasonQuotaExceeded,
		clusterv1.ReasonPoolNotFound, clusterv1.ReasonPoolNotAllowed, clusterv1.ReasonPoolExhausted, clusterv1.ReasonPortNotPermitted:
		return true
	}
	return false
}

func responseTimeout(host string) time.Duration {
	if net.ParseIP(host) == nil {
		return hostnameTimeout
	}
	return requestTimeout
}

func (c *connectivityCheck) awaitNonce(ctx context.Context, url string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return c.wait(ctx, "a response from "+url, func() error { return requestNonce(ctx, url, c.nonce) })
}

// pod returns the test Pod, an HTTP server that answers with c.nonce. It copies the image, pull secrets and
// scheduling constraints from the agent's Pod spec, which may be empty, because those are known to work in this
// cluster.
func (c *connectivityCheck) pod(agent corev1.PodSpec) *corev1.Pod {
	var from corev1.Container
	if i := slices.IndexFunc(agent.Containers, func(x corev1.Container) bool { return x.Name == "agent" }); i >= 0 {
		from = agent.Containers[i]
	}
	size := corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("128Mi")}
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: c.nonce, Labels: map[string]string{"app": "check"}},
		Spec: corev1.PodSpec{
			// The deadline stops the Pod if the CLI is killed.
			ActiveDeadlineSeconds:         new(int64((c.Timeout + cleanupTimeout).Seconds())),
			TerminationGracePeriodSeconds: new(int64(1)),
			ServiceAccountName:            "check",
			AutomountServiceAccountToken:  new(false),
			ImagePullSecrets:              agent.ImagePullSecrets,
			NodeSelector:                  agent.NodeSelector,
			Tolerations:                   append(agent.Tolerations, corev1.Toleration{Key: "node-role.kubernetes.io/control-plane", Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule}),
			SecurityContext: &corev1.PodSecurityContext{
				RunAsNonRoot:   new(true),
				SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
			},
			Containers: []corev1.Container{{
				Name: "check", Image: cmp.Or(c.Image, from.Image), ImagePullPolicy: from.ImagePullPolicy,
				Args:            []string{"serve-nonce", c.nonce},
				Ports:           []corev1.ContainerPort{{ContainerPort: ConnectivityPort}},
				ReadinessProbe:  &corev1.Probe{PeriodSeconds: 1, ProbeHandler: corev1.ProbeHandler{TCPSocket: &corev1.TCPSocketAction{Port: intstr.FromInt32(ConnectivityPort)}}},
				Resources:       corev1.ResourceRequirements{Limits: size},
				SecurityContext: &corev1.SecurityContext{AllowPrivilegeEscalation: new(false), ReadOnlyRootFilesystem: new(true), Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}}},
			}},
		},
	}
}

// service returns the Service of type LoadBalancer that exposes the test Pod.
func (c *connectivityCheck) service() *corev1.Service {
	s := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "check"},
		Spec: corev1.ServiceSpec{
			Type:     corev1.ServiceTypeLoadBalancer,
			Selector: map[string]string{"app": "check"},
			Ports:    []corev1.ServicePort{{Name: "http", Port: int32(c.Port), TargetPort: intstr.FromInt32(ConnectivityPort)}},
		},
	}
	if strings.Contains(c.Class, "/") { // The agent has a custom class prefix.
		s.Spec.LoadBalancerClass = &c.Class
	} else if c.Class != "" {
		s.Spec.LoadBalancerClass = new("fairlead.dev/" + c.Class)
	}
	return s
}

// create creates the test Pod in the temporary namespace, together with its ServiceAccount, copies of its pull
// secrets from secretNamespace, and the other objects.
func (c *connectivityCheck) create(ctx context.Context, secretNamespace string, pod *corev1.Pod, others ...client.Object) error {
	// A new namespace does not have its default ServiceAccount yet.
	objects := []client.Object{&corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: pod.Spec.ServiceAccountName}}}
	for _, ref := range pod.Spec.ImagePullSecrets {
		s := &corev1.Secret{}
		if err := c.client.Get(ctx, types.NamespacedName{Namespace: secretNamespace, Name: ref.Name}, s); err == nil {
			objects = append(objects, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: s.Name}, Type: s.Type, Data: s.Data})
		} else if !apierrors.IsNotFound(err) { // The kubelet ignores a missing pull secret too.
			return fmt.Errorf("failed to read a pull secret: %w", err)
		}
	}
	for _, o := range slices.Concat(objects, []client.Object{pod}, others) {
		if err := c.client.Create(ctx, o); err != nil {
			return fmt.Errorf("failed to create the workload: %w", err)
		}
	}
	return nil
}

// wait calls check until it succeeds or ctx ends, and returns the last problem.
func (c *connectivityCheck) wait(ctx context.Context, what string, check func() error) error {
	c.Progress("Waiting for " + what)
	var last error
	for next := time.Now().Add(5 * time.Second); ; {
		err := check()
		if err == nil {
			return nil
		}
		// A call that the deadline cuts short would hide the actual problem.
		if deadline, _ := ctx.Deadline(); last == nil || ctx.Err() == nil && time.Until(deadline) > time.Second {
			last = err
		}
		if time.Now().After(next) {
			c.Progress("  " + last.Error())
			next = time.Now().Add(20 * time.Second)
		}
		select {
		case <-ctx.Done():
			return last
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// podProblem refreshes p, a test Pod of "fairlead check --connectivity", and returns why it is not ready, such
// as a failure to schedule it or to pull its image. It returns nil for a ready Pod.
func (c *connectivityCheck) podProblem(ctx context.Context, p *corev1.Pod) error {
	if err := c.client.Get(ctx, client.ObjectKeyFromObject(p), p); err != nil {
		return err
	}
	problem := string(p.Status.Phase)
	for _, x := range p.Status.Conditions {
		switch {
		case x.Type == corev1.PodReady && x.Status == corev1.ConditionTrue:
			return nil
		case x.Type == corev1.PodScheduled && x.Status == corev1.ConditionFalse:
			problem = x.Reason + " " + x.Message
		}
	}
	for _, s := range p.Status.ContainerStatuses {
		if w := s.State.Waiting; w != nil {
			problem = w.Reason + " " + w.Message
		}
	}
	return fmt.Errorf("not ready: %s", strings.TrimSpace(problem))
}

// serviceProblem refreshes s, and returns why Fairlead does not serve it. An address alone is not
// enough, because another load balancer controller may have set it.
func (c *connectivityCheck) serviceProblem(ctx context.Context, s *corev1.Service) error {
	if err := c.client.Get(ctx, client.ObjectKeyFromObject(s), s); err != nil {
		return err
	}
	switch x := meta.FindStatusCondition(s.Status.Conditions, feedback.ConditionProgrammed); {
	case x == nil:
		return errors.New("no agent has set the condition " + feedback.ConditionProgrammed)
	case len(s.Status.LoadBalancer.Ingress) == 0:
		return fmt.Errorf("no address: %s: %s", x.Reason, x.Message)
	case x.Status != metav1.ConditionTrue:
		return fmt.Errorf("not programmed: %s: %s", x.Reason, x.Message)
	}
	return nil
}

// requestNonce sends one request to url, and fails unless the response contains nonce. The nonce is a random text
// that the test Pod returns, so it distinguishes that Pod from another server at the same address.
func requestNonce(ctx context.Context, url, nonce string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	// Unlike the default client, this ignores HTTP_PROXY and redirects.
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 4096))
	if err != nil {
		return fmt.Errorf("failed to read the response: %w", err)
	}
	if !strings.Contains(string(body), nonce) {
		return fmt.Errorf("a server other than the Pod answered, with status %d", response.StatusCode)
	}
	return nil
}

// cleanUp deletes the test Service and the temporary namespace, waits until they are gone, and records the result. It
// has its own timeout, so it also runs after Ctrl-C. A remaining Service is a failure because it may hold an address;
// a remaining namespace is only a warning.
func (c *connectivityCheck) cleanUp(ctx context.Context, namespace *corev1.Namespace) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	remove := func(o client.Object) error {
		switch err := c.client.Delete(ctx, o); {
		case apierrors.IsNotFound(err):
			return nil
		case err == nil || apierrors.IsConflict(err):
			return errors.New("deletion is in progress")
		default:
			return err
		}
	}
	// Deleting the Service directly releases its address even if the namespace controller is stuck.
	state := output.Broken
	err := c.wait(ctx, "the deletion of namespace "+c.namespace, func() error {
		err := remove(c.service())
		if err == nil {
			state = output.Warning
		}
		return cmp.Or(remove(namespace), err)
	})
	if err != nil {
		c.add(state, "Namespace "+c.namespace, "not deleted: "+err.Error(), "Check that the agent is connected to the hub, then run: kubectl delete namespace "+c.namespace)
		return
	}
	c.add(output.OK, "Namespace "+c.namespace, "deleted", "")
}
