package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// hubWithNodes lists 100 Nodes. Node nI has the address 192.0.2.I, and n2 is unhealthy.
type hubWithNodes struct{ client.Client }

func (hubWithNodes) List(_ context.Context, list client.ObjectList, _ ...client.ListOption) error {
	g := v1alpha1.TargetGroup{}
	g.Name = "nodes-0"
	g.Status.Targets = []v1alpha1.TargetStatus{{Name: "n2", State: unhealthy}}
	for i := range 100 {
		target := v1alpha1.Target{Name: fmt.Sprint("n", i), Addresses: []string{fmt.Sprint("192.0.2.", i)}}
		g.Spec.Targets = append(g.Spec.Targets, target)
	}
	list.(*v1alpha1.TargetGroupList).Items = []v1alpha1.TargetGroup{g}
	return nil
}

func TestPortProberWaitsUntilPortIsOpen(t *testing.T) {
	const refused, ready = syscall.ECONNREFUSED, syncer.PodsReady
	for name, c := range map[string]struct {
		pods  syncer.PodState
		nodes sets.Set[string]
		// Connections to one Node fail with err for some time.
		node          byte
		err           error
		failFor, want time.Duration
		mustOpen      bool
	}{
		"open":                    {pods: ready},
		"slow kube-proxy":         {pods: ready, node: 3, err: refused, failFor: 7 * time.Second, want: 7 * time.Second},
		"always refused":          {pods: ready, err: refused, failFor: time.Hour, want: portTimeout},
		"no timeout":              {pods: ready, err: refused, failFor: time.Minute, want: time.Minute, mustOpen: true},
		"unreachable":             {pods: ready, err: syscall.EHOSTUNREACH, failFor: time.Hour, want: silenceTimeout},
		"unhealthy Node":          {pods: ready, node: 2, err: refused, failFor: time.Hour},
		"Node outside the sample": {pods: ready, node: 50, err: refused, failFor: time.Hour},
		"Node without local Pods": {pods: ready, nodes: sets.New("n1"), err: refused, failFor: time.Hour},
		"no Pods":                 {pods: syncer.PodsMissing, want: portTimeout},
		"no EndpointSlice":        {pods: syncer.PodsUnknown, want: silenceTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				p := NewPortProber(&syncer.Env{Hub: hubWithNodes{}, Log: slog.New(slog.DiscardHandler)}).(*portProber)
				p.connect = func(_ context.Context, _ v1.Protocol, to netip.AddrPort) error {
					if to.Addr().As4()[3] == c.node && time.Since(start) < c.failFor {
						return c.err
					}
					return nil
				}
				s := &v1.Service{Spec: v1.ServiceSpec{IPFamilies: []v1.IPFamily{v1.IPv4Protocol}}}
				port := syncer.NodePort{Service: s, Nodes: c.nodes, MustOpen: c.mustOpen}
				p.Wait(port) // The Pods are unknown at first.

				port.Pods = c.pods
				for wait := p.Wait(port); wait > 0; wait = p.Wait(port) {
					time.Sleep(wait) // fake clock
				}
				if got := time.Since(start); got < c.want || got >= c.want+2*time.Second {
					t.Errorf("waited for %s, want about %s", got, c.want)
				}
			})
		})
	}
}

type hubWithoutNodes struct {
	client.Client
	err error
}

func (h hubWithoutNodes) List(context.Context, client.ObjectList, ...client.ListOption) error {
	return h.err
}

func TestPortProberWaitsIfItKnowsNoNodes(t *testing.T) {
	for _, err := range []error{nil, context.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			p := NewPortProber(&syncer.Env{Hub: hubWithoutNodes{err: err}, Log: slog.New(slog.DiscardHandler)})
			port := syncer.NodePort{Service: &v1.Service{}, Pods: syncer.PodsReady}
			for wait := p.Wait(port); wait > 0; wait = p.Wait(port) {
				time.Sleep(wait) // fake clock
			}
			if got := time.Since(start); got < silenceTimeout || got >= 2*silenceTimeout {
				t.Errorf("waited for %s with the error %v, want about %s", got, err, silenceTimeout)
			}
		})
	}
}

func TestSilentUDPPortIsOpen(t *testing.T) {
	listener, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	if err := connectToPort(t.Context(), v1.ProtocolUDP, netip.MustParseAddrPort(listener.LocalAddr().String())); err != nil {
		t.Error(err)
	}
}
