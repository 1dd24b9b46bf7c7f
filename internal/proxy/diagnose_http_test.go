package proxy

import (
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
)

// refusingHTTP is an HTTP data plane that has refused a connection of the tenant "shop".
type refusingHTTP struct{ dataplane.HTTP }

func (refusingHTTP) Usage() map[lb.TenantID]dataplane.Usage {
	return map[lb.TenantID]dataplane.Usage{"shop": {Rejected: 1}}
}

func TestHTTPConnectionLimitIsReported(t *testing.T) {
	config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{}}
	for _, id := range []lb.TenantID{"shop", "blog"} {
		config.Tenants[id] = &lb.Snapshot{HTTPFrontends: []*lb.Frontend{{ID: lb.FrontendID{Tenant: id, LoadBalancer: "ingress"}}}}
	}
	d := &diagnoser{o: Options{HTTP: refusingHTTP{}}}
	now := time.Now()

	problems := d.run(config, now)
	shop := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "shop", Name: "ingress"}
	if len(problems) != 1 || problems[shop].Reason != clusterv1.ReasonConnectionLimitReached {
		t.Errorf("got %+v, want only ConnectionLimitReached for %v", problems, shop)
	}
	if problems := d.run(config, now.Add(limitHold)); len(problems) > 0 {
		t.Errorf("got %+v without further refusals", problems)
	}
}
