//go:build e2e

package recorded

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/golden"
	"fairlead.dev/fairlead/test/upgrade"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
)

const problemsProgram = "test/upgrade/problems"

// TestBaselineAcceptsUnchangedObjects passes what this agent writes to the proxy code of the baseline commit.
// It fails if only the baseline reports a problem, because an upgrade would then disrupt an unchanged object.
func TestBaselineAcceptsUnchangedObjects(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	check(t, err)
	baseline, err := upgrade.Build(upgrade.Baseline(), problemsProgram)
	check(t, err)
	b := &baselineCheck{scheme: scheme, baseline: baseline, current: kubetest.Build(t, problemsProgram)}

	t.Run("recorded", func(t *testing.T) {
		cases := readRecording(t)
		var objects []client.Object
		for _, c := range cases {
			objects = append(objects, c.objects(t, scheme)...)
		}
		b.expectAccepted(t, runAgent(t, scheme, migrateCheck(cases[0].objects(t, scheme)), objects))
	})

	t.Run("examples", func(t *testing.T) { b.expectAccepted(t, b.translateExamples(t)) })

	t.Run("golden", func(t *testing.T) {
		var written []runtime.Object
		golden.Run(t, "", func(t *testing.T, c golden.Case) {
			if isUnchanged(t, path.Join("test/golden/cases", c.Name, golden.Input)) {
				written = append(written, c.Objects(t, golden.Hub, scheme)...)
			}
		})
		b.expectAccepted(t, written)
	})

	t.Run("control", func(t *testing.T) {
		const route = `{"kind": "Route", "metadata": {"name": "a"}, "spec": {"className": "default", "future": true}}`
		if got := findProblems(t, baseline, []byte(route)); len(got) != 1 {
			t.Errorf("got the problems %q for an unknown field, want one", got)
		}
	})
}

// baselineCheck holds the paths of two builds of problemsProgram.
type baselineCheck struct {
	scheme            *runtime.Scheme
	baseline, current string
}

func (b *baselineCheck) expectAccepted(t *testing.T, written []runtime.Object) {
	if len(written) == 0 {
		t.Fatal("the agent wrote nothing")
	}

	var input bytes.Buffer
	for _, o := range written {
		if _, isSecret := o.(*v1alpha1.RouteCertificate); isSecret {
			continue
		}
		kind, err := apiutil.GVKForObject(o, b.scheme)
		check(t, err)
		o.GetObjectKind().SetGroupVersionKind(kind)
		check(t, json.NewEncoder(&input).Encode(o))
	}

	expected := findProblems(t, b.current, input.Bytes())
	for problem, message := range findProblems(t, b.baseline, input.Bytes()) {
		if _, isExpected := expected[problem]; !isExpected {
			t.Errorf("%s: %s; see \"Add an API field\" in CONTRIBUTING.md", problem, message)
		}
	}
	t.Logf("checked %d hub objects", len(written))
}

// findProblems returns the messages of the problems that a build of problemsProgram prints.
func findProblems(t *testing.T, program string, input []byte) map[string]string {
	cmd := exec.CommandContext(t.Context(), program)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), os.Stderr
	out, err := cmd.Output()
	check(t, err)

	messages := map[string]string{}
	for line := range strings.Lines(string(out)) {
		problem, message, _ := strings.Cut(strings.TrimSpace(line), "\t")
		messages[problem] = message
	}
	return messages
}

func isUnchanged(t *testing.T, file string) bool {
	unchanged, err := upgrade.IsUnchanged(file)
	check(t, err)
	return unchanged
}

// translateExamples returns the hub objects for the Services and Ingresses of the unchanged examples. The golden
// cases stand in for those of Gateway API.
func (b *baselineCheck) translateExamples(t *testing.T) (written []runtime.Object) {
	repository := os.DirFS("../../..")
	check(t, fs.WalkDir(repository, "examples", func(file string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(file) != ".yaml" || !isUnchanged(t, file) {
			return err
		}
		text, err := fs.ReadFile(repository, file)
		check(t, err)
		written = append(written, b.translateExample(t, text)...)
		return nil
	}))
	return written
}

func (b *baselineCheck) translateExample(t *testing.T, text []byte) (written []runtime.Object) {
	var objects []client.Object
	hasIngress := false
	for _, object := range b.decodeKnown(t, text) {
		switch o := object.(type) {
		case *corev1.Service:
			objects = append(objects, o)
			if o.Spec.Type == corev1.ServiceTypeLoadBalancer {
				written = append(written, loadBalancerFor(o))
			}
		case *networkingv1.Ingress:
			objects = append(objects, o)
			hasIngress = true
		}
	}
	if !hasIngress {
		return written
	}

	class := &networkingv1.IngressClass{
		ObjectMeta: metav1.ObjectMeta{Name: "fairlead"},
		Spec:       networkingv1.IngressClassSpec{Controller: v1alpha1.IngressController},
	}
	return append(written, syncIngresses(t, b.scheme, class.Name, append([]client.Object{class}, objects...))...)
}

// loadBalancerFor returns what the agent writes for a Service, after the API server has allocated its node ports.
func loadBalancerFor(s *corev1.Service) client.Object {
	s = s.DeepCopy()
	for i := range s.Spec.Ports {
		s.Spec.Ports[i].NodePort = int32(30000 + i)
	}
	desired := servicespec.Build("", s, golden.Class, nil)
	l := (service.Desired{Request: desired}).LoadBalancer(s.Name, nil, "")
	skew.Declare(l, skew.OldProxy)
	return l
}

// decodeKnown skips the documents of other projects' kinds.
func (b *baselineCheck) decodeKnown(t *testing.T, text []byte) (objects []runtime.Object) {
	decoder := serializer.NewCodecFactory(b.scheme).UniversalDeserializer()
	documents := utilyaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(text)))
	for {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return objects
		}
		check(t, err)
		if object, _, err := decoder.Decode(document, nil, nil); err == nil {
			objects = append(objects, object)
		}
	}
}
