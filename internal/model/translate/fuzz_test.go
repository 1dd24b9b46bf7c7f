package translate

import (
	"bytes"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"
)

// fuzzLine is one line of fuzz input: a JSON object and its kind.
type fuzzLine struct {
	Kind   string
	Object json.RawMessage
}

// decodeFuzzInput decodes one object per line and skips invalid lines. The last duplicate wins.
func decodeFuzzInput(text []byte) hub {
	h := hub{}
	for line := range bytes.Lines(text) {
		var l fuzzLine
		if json.Unmarshal(line, &l) != nil {
			continue
		}
		o := map[string]metav1.Object{
			"LoadBalancer": &clusterv1.LoadBalancer{}, "TargetGroup": &v1alpha1.TargetGroup{}, "Address": &v1alpha1.Address{},
			"LoadBalancerClass": &v1alpha1.LoadBalancerClass{}, "Tenant": &v1alpha1.Tenant{},
		}[l.Kind]
		if o != nil && json.Unmarshal(l.Object, o) == nil {
			h[keyOf(o)] = o
		}
	}
	return h
}

func kindOf(o metav1.Object) string { return reflect.TypeOf(o).Elem().Name() }

func encodeFuzzInput(f testing.TB, h hub) []byte {
	var out []byte
	for _, k := range slices.Sorted(maps.Keys(h)) {
		o, err := json.Marshal(h[k])
		if err != nil {
			f.Fatal(err)
		}
		line, err := json.Marshal(fuzzLine{kindOf(h[k]), o})
		if err != nil {
			f.Fatal(err)
		}
		out = append(append(out, line...), '\n')
	}
	return out
}

// FuzzBuild checks that any objects, even those an API server would reject, produce a valid
// configuration, and that incremental and full builds agree.
func FuzzBuild(f *testing.F) {
	f.Add(encodeFuzzInput(f, validHub()))
	f.Add(encodeFuzzInput(f, hub{"": drawn(drawLoadBalancer)}))
	for seed := range 40 {
		f.Add(encodeFuzzInput(f, rapid.Custom(func(t *rapid.T) hub { return drawHub(t, 12) }).Example(seed)))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		h := decodeFuzzInput(text)
		opts := Options{ProxyPool: "edge", Zone: "east"}
		keys := slices.Sorted(maps.Keys(h))
		objects := h.objects(keys)
		objects.Names = map[string][]netip.Addr{"elb.example": {netip.MustParseAddr("10.0.0.9")}}
		whole := Build(objects, opts)
		checkInvariants(t, whole)

		b := New(opts)
		slices.Reverse(keys)
		for _, k := range keys {
			b.Set(h[k])
			b.Config()
		}
		b.SetNames(objects.Names)
		if x, y := flatten(b.Config()), flatten(whole); !reflect.DeepEqual(x, y) {
			t.Fatalf("incremental build: %+v\nfull build:        %+v", x, y)
		}
		for _, k := range keys {
			b.Delete(h[k])
		}
		if p := b.Config(); len(p.Tenants)+len(p.Listeners) > 0 {
			t.Fatalf("got %+v after deleting all objects, want an empty Config", p)
		}
		validateAll(h)
	})
}

// validateAll runs every validator to check that none panics.
func validateAll(h hub) {
	for _, o := range h {
		switch o := o.(type) {
		case *clusterv1.LoadBalancer:
			Validate(o, nil, nil)
			for _, x := range h {
				if c, ok := x.(*v1alpha1.LoadBalancerClass); ok {
					Validate(o, c, nil)
				}
			}
		case *v1alpha1.TargetGroup:
			ValidateTargetGroup(o, nil, Admit([]*v1alpha1.TargetGroup{o}, nil))
		case *v1alpha1.LoadBalancerClass:
			ValidateClass(o)
		case *v1alpha1.Tenant:
			ValidateTenant(o)
		}
	}
}

func drawn[T metav1.Object](draw func(*rapid.T) T) metav1.Object {
	return rapid.Custom(func(t *rapid.T) T { return draw(t) }).Example(1)
}

// FuzzSteps runs the incremental build property test with coverage-guided input.
func FuzzSteps(f *testing.F) {
	// rapid skips an input that ends before the last draw, so the seeds must be long.
	for seed := range byte(8) {
		input := make([]byte, 128<<10)
		rand.NewChaCha8([32]byte{seed}).Read(input)
		f.Add(input)
	}
	f.Fuzz(rapid.MakeFuzz(checkIncrementalBuild))
}
