package gateway_test

import (
	"slices"
	"testing"

	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const conditionIgnored = "fairlead.dev/SettingsIgnored"

func TestGatewayRequestsAddressByAnnotation(t *testing.T) {
	keys := []string{"fairlead.dev/addresses", "lbipam.cilium.io/ips", "metallb.io/loadBalancerIPs", "kube-vip.io/loadbalancerIPs"}
	for _, key := range keys {
		run(t, func(f *fixture) {
			s := &shop{fixture: f, gateway: &gwv1.Gateway{}}
			f.start()
			f.create(s.gateway, "edge", `spec: {gatewayClassName: fairlead, listeners: [{name: http, protocol: HTTP, port: 80}], `+
				`infrastructure: {annotations: {`+key+`: 192.0.2.9}}}`)

			if got := s.loadBalancer().Spec.Addresses; !slices.Equal(got, []string{"192.0.2.9"}) {
				f.Errorf("%s: got the addresses %v", key, got)
			}
		})
	}
}

func TestForeignAnnotationDoesNotMoveServedGateway(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `metadata: {annotations: {lbipam.cilium.io/ips: 192.0.2.9}}`)

		if got := s.loadBalancer().Spec.Addresses; len(got) > 0 {
			f.Errorf("got a request for %v", got)
		}
		s.expectGateway(conditionIgnored, "True/SettingIgnored", "lbipam.cilium.io/ips")
	})
}

func TestGatewayKeepsPoolAndSharingKeyOfDeletedClass(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.class, `metadata: {annotations: {metallb.io/allow-shared-ip: edge, fairlead.dev/address-pool: lan}}`)
		s.remove(s.class)

		if got := s.loadBalancer().Spec; got.SharingKey != "edge" || !slices.Equal(got.AddressPools, []string{"lan"}) {
			f.Errorf("got %+v, want the sharing key and the pool", got)
		}
	})
}
