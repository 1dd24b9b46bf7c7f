// Command problems prints what a proxy of this version would refuse or ignore in an agent's hub objects.
//
// It reads LoadBalancers, Routes and TargetGroups as JSON from standard input. Each line of its output has a
// problem's object, field and effect, followed by a tab and the message. Tests build it from the baseline too, so
// keep both formats.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/skewclient"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func main() {
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var data json.RawMessage
		if err := input.Decode(&data); err != nil {
			log.Fatal(err)
		}
		o, err := decode(data)
		if err != nil {
			log.Fatal(err)
		}
		for _, p := range problemsOf(o) {
			fmt.Printf("%s %s %s %v\t%s\n", p.Object.Kind, o.GetName(), p.Field, p.Effect, p.Message)
		}
	}
}

func decode(data []byte) (metav1.Object, error) {
	var typeMeta metav1.TypeMeta
	if err := json.Unmarshal(data, &typeMeta); err != nil {
		return nil, err
	}
	kinds := map[string]metav1.Object{
		"LoadBalancer": &clusterv1.LoadBalancer{},
		"Route":        &v1alpha1.Route{},
		"TargetGroup":  &v1alpha1.TargetGroup{},
	}
	o, known := kinds[typeMeta.Kind]
	if !known {
		return nil, fmt.Errorf("unknown kind %q", typeMeta.Kind)
	}
	if err := skewclient.Unmarshal(data, o, "the proxy"); err != nil {
		return nil, err
	}

	// The writer has allowed a proxy to serve the traffic without such a field.
	unknown := skew.UnknownOf(o)
	unknown.Ignored = ""
	skew.SetUnknown(o, unknown)
	return o, nil
}

// problemsOf assumes a class and a Tenant that allow as much as possible.
func problemsOf(o metav1.Object) []lb.Problem {
	class := &v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: "default"},
		Spec: v1alpha1.LoadBalancerClassSpec{
			Proxy:        &v1alpha1.ClassProxy{Pool: "edge"},
			AddressPools: []string{"public"},
		},
	}

	switch o := o.(type) {
	case *clusterv1.LoadBalancer:
		return translate.Validate(o, class, nil)
	case *v1alpha1.Route:
		o.Spec.LoadBalancer = "own" // A shared one would need delegated hostnames.
		_, problems := translate.Route(o, class, nil, nil)
		return problems
	default:
		return translate.ValidateTargetGroup(o.(*v1alpha1.TargetGroup), nil, translate.Admission{})
	}
}
