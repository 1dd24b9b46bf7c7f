//go:build long

package capi_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

const (
	recipesGuide = "guides/cluster-api-recipes.md"
	// minProviderRequests is the least number of requests through the endpoint during a rollout.
	minProviderRequests = 2000
)

// recipe describes a cluster from a provider's own templates, and Fairlead's recipes for them.
type recipe struct {
	// templates are files in bin, and components are directories in examples/cluster-api/recipes.
	templates, components []string
	variables             map[string]string
	controlPlanes         int
	workers               int
	// spareHosts is the number of Machines that the test replaces.
	spareHosts int
	// patches is added to the kustomization.
	patches string
}

// applyRecipe boots hosts, and follows the guide up to the creation of the Cluster my-cluster. name must
// differ for each call.
func (l *lab) applyRecipe(cloud emulatedCloud, name string, r recipe) {
	l.t.Helper()
	podCIDR := l.startGuests(cloud, name, r.controlPlanes+r.workers+r.spareHosts)
	l.dumpOnFailure()

	variables := map[string]string{
		"CLUSTER_NAME":                "my-cluster",
		"NAMESPACE":                   "default",
		"KUBERNETES_VERSION":          l.read("bin/cluster/version"),
		"CONTROL_PLANE_MACHINE_COUNT": strconv.Itoa(r.controlPlanes),
		"WORKER_MACHINE_COUNT":        strconv.Itoa(r.workers),
	}
	maps.Copy(variables, r.variables)
	var templates, components []string
	for _, file := range r.templates {
		templates = append(templates, substitute(l.read(filepath.Join("bin", file)), variables))
	}
	for _, component := range r.components {
		components = append(components, "recipes/"+component)
	}

	l.sh(`mkdir "$HOME/` + name + `"; cp -r examples/cluster-api/recipes "$HOME/` + name + `"`)
	l.write(name+"/template.yaml", strings.Join(templates, "\n---\n"))
	l.write(name+"/kustomization.yaml", fmt.Sprintf("resources: [template.yaml]\ncomponents: [%s]\n%s", strings.Join(components, ", "), r.patches))
	l.sh(`kubectl kustomize "$HOME/` + name + `" -o "$HOME/my-cluster.yaml"`)

	l.write("my-cluster.yaml", l.adaptToHosts(readManifests(l.hub, filepath.Join(l.dir, "my-cluster.yaml")), podCIDR))
	l.sh(`kubectl apply -f "$HOME/my-cluster.yaml"`)
}

// substitute replaces ${NAME} and ${NAME:=DEFAULT}, as clusterctl does.
func substitute(template string, variables map[string]string) string {
	reference := regexp.MustCompile(`\$\{([A-Z_]+)(?::?[=-]([^}]*))?\}`)
	return reference.ReplaceAllStringFunc(template, func(text string) string {
		match := reference.FindStringSubmatch(text)
		return cmp.Or(variables[match[1]], match[2])
	})
}

// adaptToHosts returns the manifests with the settings that kubeadm needs on the lab's hosts, in the same
// order. It omits the add-ons, such as the cloud controller manager, because the hosts cannot pull images.
func (l *lab) adaptToHosts(objects []map[string]any, podCIDR string) string {
	l.t.Helper()
	settings := map[string]map[string]any{}
	for _, o := range readManifests(l.hub, "testdata/kubeadm/my-cluster.yaml") {
		settings[o["kind"].(string)] = o
	}
	controlPlane := fieldAt(settings["KubeadmControlPlane"], "spec.kubeadmConfigSpec")
	worker := fieldAt(settings["KubeadmConfigTemplate"], "spec.template.spec")

	var documents []string
	for _, o := range objects {
		isV1beta1 := strings.HasSuffix(o["apiVersion"].(string), "/v1beta1")
		switch o["kind"] {
		case "ClusterResourceSet", "ConfigMap":
			continue
		case "Cluster":
			fieldAt(o, "spec.clusterNetwork.pods")["cidrBlocks"] = []any{podCIDR}
		case "KubeadmControlPlane":
			fieldAt(o, "metadata.annotations")["controlplane.cluster.x-k8s.io/skip-coredns"] = ""
			mergeKubeadm(fieldAt(o, "spec.kubeadmConfigSpec"), controlPlane, isV1beta1)
		case "KubeadmControlPlaneTemplate":
			fieldAt(o, "spec.template.metadata.annotations")["controlplane.cluster.x-k8s.io/skip-coredns"] = ""
			mergeKubeadm(fieldAt(o, "spec.template.spec.kubeadmConfigSpec"), controlPlane, isV1beta1)
		case "KubeadmConfigTemplate":
			mergeKubeadm(fieldAt(o, "spec.template.spec"), worker, isV1beta1)
		}

		document, err := yaml.Marshal(o)
		kubetest.Must(l.t, err)
		documents = append(documents, string(document))
	}
	return strings.Join(documents, "---\n")
}

// fieldAt returns the object at a path, and creates it if necessary.
func fieldAt(o map[string]any, path string) map[string]any {
	for name := range strings.SplitSeq(path, ".") {
		if o[name] == nil {
			o[name] = map[string]any{}
		}
		o = o[name].(map[string]any)
	}
	return o
}

// mergeKubeadm adds the settings of version v1beta2 to a kubeadm configuration. It removes the template's
// commands, which need systemd, and its use of a cloud controller manager.
func mergeKubeadm(config, settings map[string]any, isV1beta1 bool) {
	delete(config, "preKubeadmCommands")
	unstructured.RemoveNestedField(config, "clusterConfiguration", "controllerManager", "extraArgs")
	unstructured.RemoveNestedField(config, "initConfiguration", "nodeRegistration", "kubeletExtraArgs")
	unstructured.RemoveNestedField(config, "joinConfiguration", "nodeRegistration", "kubeletExtraArgs")
	merge(config, settings, isV1beta1)
}

func merge(into, from map[string]any, isV1beta1 bool) {
	for name, value := range from {
		switch value := value.(type) {
		case map[string]any:
			merge(fieldAt(into, name), value, isV1beta1)
		case []any:
			if name != "extraArgs" || !isV1beta1 {
				existing, _ := into[name].([]any)
				into[name] = slices.Concat(existing, value)
				continue
			}
			for _, item := range value { // Version v1beta1 has a map instead of a list.
				argument := item.(map[string]any)
				fieldAt(into, name)[argument["name"].(string)] = argument["value"]
			}
		default:
			into[name] = value
		}
	}
}

// awaitCluster waits for the endpoint with the guide's commands, and then for the control plane.
func (l *lab) awaitCluster(replicas int32) {
	l.t.Helper()
	for _, command := range regexp.MustCompile(`kubectl wait lb/.*`).FindAllString(l.read("docs/"+recipesGuide), 2) {
		l.sh(command)
	}
	l.follow(endpointGuide, "Shorten rollouts")
	l.waitForControlPlane(replicas)
	l.saveKubeconfig()
	l.sh("kubectl --context my-cluster get nodes")
}

// endpoint returns the Cluster's endpoint as HOST:PORT.
func (l *lab) endpoint() string {
	l.t.Helper()
	return l.sh("kubectl get cluster my-cluster -o jsonpath='{.spec.controlPlaneEndpoint.host}:{.spec.controlPlaneEndpoint.port}'")
}

// rollOutUnderLoad replaces all three control plane Machines. No request through the endpoint may fail, and
// some of the control's must.
func (l *lab) rollOutUnderLoad(controlPlane string, control *trafficClient) {
	l.t.Helper()
	l.waitForThreeTargets(viaProxies)
	endpoint := l.startClientAt(viaProxies, "")
	endpoint.waitForRequests(requestBatch)
	if control.failed() > 0 {
		l.t.Fatalf("the control's requests failed before the rollout: %s", control)
	}

	old, err := l.controlPlaneMachines(l.t.Context())
	kubetest.Must(l.t, err)
	l.sh(fmt.Sprintf(`kubectl patch kubeadmcontrolplane %s --type=merge -p '{"spec":{"rollout":{"after":%q}}}'`,
		controlPlane, time.Now().UTC().Format(time.RFC3339)))
	for remaining := len(old) - 1; remaining >= 0; remaining-- {
		l.await(controlPlaneTimeout, "an old Machine to be deleted", func(ctx context.Context) error {
			return l.checkRemaining(ctx, old, remaining)
		})
	}
	l.waitForControlPlane(3)
	l.waitForThreeTargets(viaProxies)

	endpoint.stop()
	control.stop()
	l.logf("the endpoint: %s", endpoint)
	l.logf("the control: %s", control)
	if s := endpoint.stats(); s.failed > 0 || s.sent < minProviderRequests {
		l.t.Errorf("%d of %d requests through the endpoint failed, want 0 of at least %d", s.failed, s.sent, minProviderRequests)
	}
	if control.failed() == 0 {
		l.t.Error("the control lost no requests, so the rollout cannot show that Fairlead prevents loss")
	}
}

// deleteRecipe deletes the Cluster, then its other manifests, and waits until no load balancer is left.
func (l *lab) deleteRecipe() {
	l.t.Helper()
	l.sh(`kubectl delete cluster my-cluster --ignore-not-found --timeout=5m
		kubectl delete --ignore-not-found -f "$HOME/my-cluster.yaml" --timeout=1m`)
	l.await(waitTimeout, "the load balancers and hosts to be gone", func(context.Context) error {
		left, err := l.try("kubectl get -o name lb,targetgroups,clusterendpoints")
		if err == nil && (left != "" || len(l.running()) > 0) {
			return fmt.Errorf("%d hosts and these objects remain:\n%s", len(l.running()), left)
		}
		return err
	})
}
