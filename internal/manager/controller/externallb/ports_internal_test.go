package externallb

import (
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// trialFixture plays the API server and the cloud for a Service whose port TCP/80 is accepted.
type trialFixture struct {
	t       *testing.T
	now     time.Time
	demand  *demand
	planner *portPlanner
	service *corev1.Service
	events  []corev1.Event
}

func newTrialFixture(t *testing.T) *trialFixture {
	pool := &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "shared", Generation: 1}}
	pool.Spec.ExternalLoadBalancer = &v1alpha1.ExternalLoadBalancer{MixedProtocols: true}
	f := &trialFixture{t: t, now: time.Now()}
	f.demand = &demand{
		address: netip.MustParseAddr("198.19.0.1"),
		pool:    pool,
		owner:   serviceRecord{Pool: pool.Name},
		wanted:  map[ipam.Port]string{},
		held:    sets.New[ipam.Port](),
	}
	f.planner = newPortPlanner(f.demand, f.now)

	f.hold("a", "TCP", 80)
	f.expect(0, "tcp-80?")
	f.expect(time.Hour, "tcp-80?")
	f.service.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "203.0.113.1"}}
	f.expect(0, "tcp-80")
	return f
}

func (f *trialFixture) hold(namespace, protocol string, number int32) ipam.Port {
	port := ipam.Port{Protocol: protocol, Number: number}
	f.demand.wanted[port] = namespace
	f.demand.held.Insert(port)
	return port
}

func (f *trialFixture) report(reasons ...string) {
	for _, reason := range reasons {
		event := corev1.Event{Reason: reason, Message: "the cause"}
		event.ResourceVersion = strconv.Itoa(len(f.events) + 1)
		f.events = append(f.events, event)
	}
}

// expect reconciles and checks the Service's ports. A question mark follows those with a reason.
func (f *trialFixture) expect(after time.Duration, want string) {
	f.t.Helper()
	f.now = f.now.Add(after)
	record := f.planner.plan(f.demand, f.demand.currentRecord(f.service), newEvidence(f.service, f.events), f.now)
	f.service = desiredService(f.service, f.demand, record)
	for i, port := range f.service.Spec.Ports {
		f.service.Spec.Ports[i].NodePort = 30000 + port.Port
	}
	f.demand.published = f.planner.portStates(f.demand, newEvidence(f.service, f.events), diagnostic.Problem{})

	var names []string
	for i, port := range record.ports() {
		name := f.service.Spec.Ports[i].Name
		if f.demand.published[port].Reason != "" {
			name += "?"
		}
		names = append(names, name)
	}
	if got := strings.Join(names, " "); got != want {
		f.t.Fatalf("ports = %q, want %q", got, want)
	}
}

func TestRefusedPortLeavesTheServiceAndIsRetried(t *testing.T) {
	for name, refuse := range map[string]func(*trialFixture){
		"failure": func(f *trialFixture) { f.report("EnsuringLoadBalancer", "SyncLoadBalancerFailed") },
		"skipped": func(f *trialFixture) { f.report("UnsupportedProtocolConfigured", "EnsuredLoadBalancer") },
		"port error": func(f *trialFixture) {
			f.service.Status.LoadBalancer.Ingress[0].Ports = []corev1.PortStatus{{Port: 90, Protocol: "UDP", Error: new("the cause")}}
		},
		"condition": func(f *trialFixture) {
			f.service.Status.Conditions = []metav1.Condition{{Type: corev1.LoadBalancerPortsError, Status: "True", Message: "the cause"}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTrialFixture(t)
			port := f.hold("b", "UDP", 90)
			f.expect(0, "tcp-80 udp-90?")
			refuse(f)
			f.expect(settleTime, "tcp-80")

			f.planner = newPortPlanner(f.demand, f.now) // The manager restarts.
			f.expect(0, "tcp-80")
			if state := f.demand.published[port]; state.NodePort != 0 || !strings.Contains(state.Message, "the cause") {
				t.Errorf("state = %+v, want the cause and no node port", state)
			}

			f.expect(firstRetry, "tcp-80 udp-90?")
			refuse(f)
			f.expect(settleTime, "tcp-80")
			f.expect(firstRetry, "tcp-80")
			f.expect(firstRetry, "tcp-80 udp-90?")
		})
	}
}

func TestPortNeedsItsOwnConfirmationAndOutlastsFailures(t *testing.T) {
	f := newTrialFixture(t)
	f.report("EnsuringLoadBalancer")
	f.hold("b", "TCP", 90)
	f.expect(0, "tcp-80 tcp-90?")
	f.report("EnsuredLoadBalancer")
	f.expect(time.Minute, "tcp-80 tcp-90?")
	f.report("EnsuringLoadBalancer", "EnsuredLoadBalancer")
	f.expect(0, "tcp-80 tcp-90")
	f.report("EnsuringLoadBalancer", "SyncLoadBalancerFailed")
	f.expect(time.Hour, "tcp-80 tcp-90")
}

func TestTenantsTakeTurnsAddingPorts(t *testing.T) {
	f := newTrialFixture(t)
	f.hold("b", "TCP", 90)
	f.hold("b", "UDP", 91)
	f.hold("c", "TCP", 99)
	f.expect(0, "tcp-80 tcp-90? udp-91?")
	f.report("SyncLoadBalancerFailed")
	f.expect(settleTime, "tcp-80 tcp-99?")
	f.expect(settleTime, "tcp-80 tcp-90? tcp-99")
	f.expect(settleTime, "tcp-80 tcp-90 udp-91? tcp-99")
}

func TestProtocolThatCostTheAddressIsNotRetried(t *testing.T) {
	f := newTrialFixture(t)
	f.hold("b", "UDP", 90)
	f.expect(0, "tcp-80 udp-90?")
	f.service.Status.LoadBalancer.Ingress[0].IP = "203.0.113.2"
	f.expect(0, "tcp-80")
	f.hold("b", "UDP", 91)
	f.expect(time.Hour, "tcp-80")
}

func TestNodePortStaysWhileAProxyMayUseIt(t *testing.T) {
	f := newTrialFixture(t)
	clear(f.demand.wanted)
	clear(f.demand.held)
	f.hold("a", "TCP", 90)
	f.expect(0, "tcp-80 tcp-90?")
	f.expect(time.Hour, "tcp-80 tcp-90")
	f.demand.mayRemovePorts = true
	f.expect(0, "tcp-90")
}

func TestServiceIsNotInheritedByAnotherHolder(t *testing.T) {
	record := serviceRecord{Pool: "dedicated", AddressUID: "1", Holders: []string{"a/web"}}
	if !record.belongsTo(serviceRecord{Pool: "dedicated", AddressUID: "2", Holders: []string{"a/web"}}) {
		t.Error("a restored Address lost its Service")
	}
	if record.belongsTo(serviceRecord{Pool: "dedicated", AddressUID: "2", Holders: []string{"b/web"}}) {
		t.Error("another tenant got the Service")
	}
}

func TestSecondProtocolOnSharedAddressNeedsOptIn(t *testing.T) {
	f := newTrialFixture(t)
	f.demand.pool.Spec.ExternalLoadBalancer.MixedProtocols = false
	f.hold("b", "UDP", 90)
	f.expect(0, "tcp-80")
}

func TestPortsOfNodesStayOutOfTheService(t *testing.T) {
	f := newTrialFixture(t)
	f.service.Spec.HealthCheckNodePort = 31000
	f.hold("b", "TCP", 31000)
	f.hold("b", "TCP", 22)
	f.demand.reservePorts(f.service, false)
	f.expect(0, "tcp-22? tcp-80")
	f.demand.reservePorts(f.service, true)
	f.expect(0, "tcp-80")

	f.hold("b", "TCP", 6443)
	f.demand.reservePorts(f.service, false) // The status is briefly empty.
	f.expect(time.Hour, "tcp-80")

	f.service.Spec.HealthCheckNodePort = 80
	f.demand.reservePorts(f.service, true)
	f.expect(0, "tcp-9")
}
