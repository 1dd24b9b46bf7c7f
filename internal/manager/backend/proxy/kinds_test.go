package proxy

import (
	"reflect"
	"testing"

	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

func TestWatchedKindsAreTranslatedAndRequired(t *testing.T) {
	l, address := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	b := &Backend{Options: Options{Versions: kube.NewVersions()}}
	request := backend.Request{LoadBalancer: l, Class: proxytest.Class(), Tenant: proxytest.Tenant("shop", 0, 0)}
	required := b.requiredVersions(&evaluation{Request: request})
	options := translate.Options{ProxyPool: address.Spec.ProxyPool}
	for r := range watch.NumResources {
		if _, ok := required[r.String()]; !ok && r != watch.Routes { // The Route controller waits for Routes.
			t.Errorf("Programmed does not wait for %s", r)
		}
		object := r.New()
		if r == watch.Addresses {
			object = address
		}
		builder := translate.New(options)
		builder.Set(object)
		if reflect.DeepEqual(builder, translate.New(options)) {
			t.Errorf("translate.Builder ignores %s", r)
		}
	}
}
