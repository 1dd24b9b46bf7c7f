package contour

import (
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/yaml"
)

func TestHTTPProxyIsServedOnceValidAndAddressed(t *testing.T) {
	const (
		address  = `loadBalancer: {ingress: [{ip: 192.0.2.1, hostname: ignored.example.com}, {hostname: lb.example.com}]}`
		valid    = `conditions: [{type: Valid, status: "True", observedGeneration: 2}]`
		outdated = `conditions: [{type: Valid, status: "True", observedGeneration: 1}]`
		rejected = `conditions: [{type: Valid, status: "False", observedGeneration: 2, errors: [{message: no Secret}]}]`
	)
	addresses := []string{"192.0.2.1", "lb.example.com"}

	for name, c := range map[string]struct {
		status        string
		age           time.Duration
		wantFailure   string
		wantAddresses []string
	}{
		"served":                {status: valid + ", " + address, wantAddresses: addresses},
		"new":                   {wantFailure: "waiting for Contour"},
		"no address yet":        {status: valid, wantFailure: "waiting for Contour"},
		"an earlier generation": {status: outdated + ", " + address, age: time.Hour, wantFailure: "waiting for Contour", wantAddresses: addresses},
		"never processed":       {age: statusTimeout, wantFailure: "has not processed HTTPProxy prod/shop"},
		"never addressed":       {status: valid, age: statusTimeout, wantFailure: "Contour has no address"},
		"rejected":              {status: rejected, age: time.Hour, wantFailure: "rejected HTTPProxy prod/shop (no Secret)"},
	} {
		t.Run(name, func(t *testing.T) {
			text, err := yaml.YAMLToJSON([]byte("status: {" + c.status + "}"))
			if err != nil {
				t.Fatal(err)
			}
			var content fields
			if err := json.Unmarshal(text, &content); err != nil {
				t.Fatal(err)
			}
			created := time.Unix(1_700_000_000, 0)
			proxy := newObject(httpProxyKind, "prod", "shop", content)
			proxy.SetGeneration(2)
			proxy.SetCreationTimestamp(metav1.NewTime(created))

			got := statusOf(proxy, created.Add(c.age))

			failure := ""
			if got.Failure != nil {
				failure = got.Failure.Message
			}
			if (failure == "") != (c.wantFailure == "") || !strings.Contains(failure, c.wantFailure) {
				t.Errorf("got failure %q, want %q", failure, c.wantFailure)
			}
			if !slices.Equal(got.Addresses, c.wantAddresses) {
				t.Errorf("got addresses %v, want %v", got.Addresses, c.wantAddresses)
			}
		})
	}
}
