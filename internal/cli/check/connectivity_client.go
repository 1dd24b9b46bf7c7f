package check

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// clientTimeout leaves the client Pod time to start, and then requestTimeout.
	clientTimeout = 2 * time.Minute
	clientObject  = "Client Pod in the hub"
	noHubNode     = "no Node of the hub announces the address"
)

// RequestNonce is the work of the client Pod. It requests url until the response contains the nonce.
func RequestNonce(ctx context.Context, url, nonce string) error {
	c := &connectivityCheck{ConnectivityOptions: ConnectivityOptions{Progress: func(string) {}}, nonce: nonce}
	return c.awaitNonce(ctx, url, requestTimeout)
}

// requestFromHub requests url from a Pod on the Node that announces the address. A network plugin can route
// the packets of such a Pod past the proxy's rules. A Pod that does not run proves nothing, so it only warns.
func (c *connectivityCheck) requestFromHub(ctx context.Context, address, url string) {
	ctx, cancel := context.WithTimeout(ctx, clientTimeout)
	defer cancel()

	proxy, skipReason, err := c.findAnnouncer(ctx, address)
	if proxy != nil {
		inHub := *c
		inHub.client = c.hub.Client
		inHub.namespace += "-client"
		err = inHub.withNamespace(ctx, func() { inHub.runClient(ctx, proxy, url) })
	}

	switch {
	case skipReason != "":
		c.add(output.Skipped, clientObject, skipReason, "")
	case apierrors.IsForbidden(err):
		c.add(output.Skipped, clientObject, err.Error(), "Use a hub administrator's kubeconfig.")
	case err != nil:
		c.addUntested(ctx, err, "Run the check again.")
	}
}

func (c *connectivityCheck) addUntested(ctx context.Context, err error, fix string) {
	if errors.Is(ctx.Err(), context.Canceled) {
		c.add(output.Broken, clientObject, "interrupted: "+err.Error(), "Run the check again.")
		return
	}
	c.add(output.Warning, clientObject, "not tested: "+err.Error(), fix)
}

// findAnnouncer returns the Pod of a proxy that announces the test Service's address, so that the client Pod can run
// on the same Node. If that test does not apply, for example because the proxies run outside the hub, it returns
// skipReason instead.
func (c *connectivityCheck) findAnnouncer(ctx context.Context, address string) (proxy *corev1.Pod, skipReason string, err error) {
	pods := &corev1.PodList{}
	isProxy := client.MatchingLabels{"app.kubernetes.io/name": "fairlead", "app.kubernetes.io/component": "proxy"}
	if err := c.hub.Client.List(ctx, pods, client.InNamespace(v1alpha1.ProxyPodNamespace), isProxy); err != nil {
		return nil, "", fmt.Errorf("listing the proxies' Pods: %w", err)
	}
	if len(pods.Items) == 0 {
		return nil, noHubNode, nil
	}

	l, err := c.findLoadBalancer(ctx, address)
	if err != nil {
		return nil, "", err
	}
	if len(l.Spec.SourceRanges) > 0 { // An admission policy can add them.
		return nil, "the Service has source ranges, which may exclude the hub's Pods", nil
	}

	names, err := c.announcers(ctx, l)
	if err != nil {
		return nil, "", err
	}
	// A proxy in a Pod has the name of its Node.
	i := slices.IndexFunc(pods.Items, func(p corev1.Pod) bool { return slices.Contains(names, p.Spec.NodeName) })
	if i < 0 {
		return nil, noHubNode, nil
	}
	return &pods.Items[i], "", nil
}

// findLoadBalancer returns the hub's LoadBalancer for the test Service, which has the given address.
func (c *connectivityCheck) findLoadBalancer(ctx context.Context, address string) (*clusterv1.LoadBalancer, error) {
	list := &clusterv1.LoadBalancerList{}
	if err := c.hub.Client.List(ctx, list); err != nil {
		return nil, fmt.Errorf("listing LoadBalancers: %w", err)
	}

	isAddress := func(a clusterv1.LoadBalancerAddress) bool { return a.Value == address }
	for i := range list.Items {
		l := &list.Items[i]
		if v1alpha1.OriginOf(l).Namespace == c.namespace && slices.ContainsFunc(l.Status.Addresses, isAddress) {
			return l, nil
		}
	}
	return nil, fmt.Errorf("the hub has no LoadBalancer for the Service at %s", address)
}

func hasPublicAddressFrom(l *clusterv1.LoadBalancer, pool *v1alpha1.AddressPool) bool {
	isFromPool := func(a clusterv1.LoadBalancerAddress) bool { return a.Pool == pool.Name }
	isTranslated := pool.Spec.ExternalLoadBalancer != nil || len(pool.Spec.NAT) > 0
	return isTranslated && slices.ContainsFunc(l.Status.Addresses, isFromPool)
}

// announcers returns the names of the proxies that announce the address of l. The connectivity check uses them
// to repeat its request from a Pod on an announcing Node of the hub. With BGP, all serving proxies announce.
// With ARP or NDP, it waits until the status of l names one.
func (c *connectivityCheck) announcers(ctx context.Context, l *clusterv1.LoadBalancer) (names []string, err error) {
	o, err := c.hub.ReadNamespace(ctx, l.Namespace)
	if err != nil {
		return nil, err
	}

	for _, pool := range o.Pools {
		if hasPublicAddressFrom(l, pool) {
			return nil, nil // No proxy announces a public address.
		}
	}

	_, class := o.ClassOf(l)
	switch translate.AnnounceMode(class) {
	case lb.AnnounceBGP:
		for _, p := range inspect.ProxyViews(o, class.Spec.Proxy.Pool) {
			if p.Serving() {
				names = append(names, p.Name)
			}
		}
	case lb.AnnounceLayer2:
		err = c.wait(ctx, "the name of the announcing proxy", func() error {
			if err := c.hub.Client.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
				return err
			}
			if l.Status.AnnouncedBy == "" {
				return errors.New("no proxy reports that it announces the address")
			}
			return nil
		})
		names = strings.Split(l.Status.AnnouncedBy, ",")
	}
	return names, err
}

// clientPod returns a Pod that requests url once it runs on the Node of the given proxy Pod, and then exits. It uses
// the proxy's image, because the Node already has it.
func (c *connectivityCheck) clientPod(proxy *corev1.Pod, url string) *corev1.Pod {
	pod := c.pod(corev1.PodSpec{ImagePullSecrets: proxy.Spec.ImagePullSecrets, Tolerations: proxy.Spec.Tolerations})
	pod.Spec.NodeName = proxy.Spec.NodeName
	pod.Spec.RestartPolicy = corev1.RestartPolicyNever

	container := &pod.Spec.Containers[0]
	for _, from := range proxy.Spec.Containers {
		if from.Name == "proxy" {
			container.Image = from.Image
		}
	}
	container.ImagePullPolicy = corev1.PullIfNotPresent
	container.Args = []string{"request-nonce", url, c.nonce}
	container.Ports = nil
	container.ReadinessProbe = nil
	return pod
}

// runClient runs the client Pod next to the announcing proxy, and records whether its request to url succeeded. If
// the Pod cannot run, the result is only a warning, because that says nothing about the load balancer.
func (c *connectivityCheck) runClient(ctx context.Context, proxy *corev1.Pod, url string) {
	pod := c.clientPod(proxy, url)
	if err := c.create(ctx, proxy.Namespace, pod); err != nil {
		c.addUntested(ctx, err, "Check your permissions, and the hub's admission policies and quotas.")
		return
	}

	source := "a Pod on the announcing node " + pod.Spec.NodeName
	err := c.wait(ctx, "a request from "+source, func() error {
		problem := c.podProblem(ctx, pod)
		switch {
		case pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed:
			return nil
		case problem == nil:
			return errors.New("the request has not finished")
		}
		return problem
	})

	var failure string
	if err == nil {
		failure, err = requestFailure(&pod.Status)
	}
	switch {
	case err != nil:
		c.addUntested(ctx, err, "Check that node "+pod.Spec.NodeName+" can run Pods, and that its proxy is not older than the CLI.")
	case failure != "":
		c.add(output.Broken, url, "the request from "+source+" failed: "+failure,
			"Check that the hub's network policies and that node's firewall let Pods connect to the address.")
	default:
		c.add(output.OK, url, "the Pod answered a request from "+source, "")
	}
}

// requestFailure reads the result of the finished client Pod. It returns "" if the request succeeded, and the
// termination message if it failed. An error means that the Pod ended for another reason, such as eviction, so the
// result is unknown.
func requestFailure(status *corev1.PodStatus) (string, error) {
	if status.Phase == corev1.PodSucceeded {
		return "", nil
	}
	for _, container := range status.ContainerStatuses {
		switch end := container.State.Terminated; {
		case end == nil || status.Reason != "":
		case end.Reason == "Error" && end.Message != "":
			return end.Message, nil
		default:
			return "", fmt.Errorf("the container ended with exit code %d (%s)", end.ExitCode, end.Reason)
		}
	}
	return "", fmt.Errorf("the kubelet rejected or stopped the Pod: %s: %s", status.Reason, status.Message)
}
