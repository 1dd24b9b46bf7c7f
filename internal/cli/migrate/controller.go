package migrate

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	nginxPrefix = "nginx.ingress.kubernetes.io/"
	// defaultClassName is the class of ingress-nginx without any flag.
	defaultClassName = "nginx"

	flagConfigMap   = "configmap"
	flagTCPServices = "tcp-services-configmap"
	flagUDPServices = "udp-services-configmap"
)

// controller is an installation of ingress-nginx. The zero value stands for one that was not found.
type controller struct {
	// object is its workload, or its ConfigMap if the workload is unknown.
	object string
	// workload, pod and flags are nil if the workload is unknown.
	workload metav1.Object
	pod      *corev1.PodTemplateSpec
	flags    map[string]string
	// config is nil if there is no ConfigMap.
	config *corev1.ConfigMap
}

// unusedConfigs returns the ConfigMaps that look like those of ingress-nginx, but that no installation in running
// refers to. They can supply the settings if the input lacks the controller's workload.
func unusedConfigs(o *Objects, running []*controller) []*corev1.ConfigMap {
	var configs []*corev1.ConfigMap
	for i := range o.ConfigMaps {
		config := &o.ConfigMaps[i]
		isUsed := slices.ContainsFunc(running, func(c *controller) bool { return c.refersTo(config) })
		if !isUsed && looksLikeControllerConfig(config) {
			configs = append(configs, config)
		}
	}
	return configs
}

func (c *controller) refersTo(config *corev1.ConfigMap) bool {
	return slices.Contains(slices.Collect(maps.Values(c.flags)), nameOf(config))
}

// looksLikeControllerConfig guesses from its name and labels whether config is the main ConfigMap of ingress-nginx,
// and not one for headers or TCP and UDP services.
func looksLikeControllerConfig(config *corev1.ConfigMap) bool {
	for _, suffix := range []string{"-headers", "-tcp", "-udp", "-services"} {
		if strings.HasSuffix(config.Name, suffix) {
			return false
		}
	}
	return config.Labels["app.kubernetes.io/name"] == "ingress-nginx" ||
		strings.HasSuffix(config.Name, "ingress-nginx-controller") ||
		config.Name == "nginx-configuration"
}

// runningControllers finds the ingress-nginx installations among the Deployments and DaemonSets in o, by their
// program or image, and attaches their flags and ConfigMaps.
func runningControllers(o *Objects) []*controller {
	var controllers []*controller
	add := func(kind string, workload metav1.Object, pod *corev1.PodTemplateSpec) {
		for _, container := range pod.Spec.Containers {
			args := slices.Concat(container.Command, container.Args)
			if !slices.ContainsFunc(args, isControllerProgram) && !strings.Contains(container.Image, "ingress-nginx/controller") {
				continue
			}

			flags := parseFlags(args, workload.GetNamespace())
			controllers = append(controllers, &controller{
				object:   kind + " " + nameOf(workload),
				flags:    flags,
				config:   o.configMap(flags[flagConfigMap]),
				workload: workload,
				pod:      pod,
			})
		}
	}

	for i := range o.Deployments {
		add("Deployment", &o.Deployments[i], &o.Deployments[i].Spec.Template)
	}
	for i := range o.DaemonSets {
		add("DaemonSet", &o.DaemonSets[i], &o.DaemonSets[i].Spec.Template)
	}
	return controllers
}

func isControllerProgram(arg string) bool {
	return !strings.HasPrefix(arg, "-") && path.Base(arg) == "nginx-ingress-controller"
}

// parseFlags returns the long flags in the arguments of an ingress-nginx container. A flag without a value is "true".
// It replaces $(POD_NAMESPACE) with namespace, as the kubelet would.
func parseFlags(args []string, namespace string) map[string]string {
	flags := map[string]string{}
	for i, arg := range args {
		flag, ok := strings.CutPrefix(arg, "--")
		if !ok {
			continue
		}

		name, value, hasValue := strings.Cut(flag, "=")
		if !hasValue {
			value = "true"
			if i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
				value = args[i+1]
			}
		}
		flags[name] = strings.ReplaceAll(value, "$(POD_NAMESPACE)", namespace)
	}
	return flags
}

// value returns a setting of the ConfigMap, or "".
func (c *controller) value(key string) string {
	if c.config == nil {
		return ""
	}
	return strings.TrimSpace(c.config.Data[key])
}

// otherConfigMaps lists the ConfigMaps that c reads besides config, as NAMESPACE/NAME. An entry can be "".
func (c *controller) otherConfigMaps() []string {
	return []string{c.flags[flagTCPServices], c.flags[flagUDPServices], c.value(keyResponseHeaders), c.value(keyRequestHeaders)}
}

// annotationClass is the value of the annotation kubernetes.io/ingress.class that selects c.
func (c *controller) annotationClass() string {
	return cmp.Or(c.flags["ingress-class"], defaultClassName)
}

func (c *controller) owns(class *networkingv1.IngressClass) bool {
	if isTrue(c.flags["ingress-class-by-name"]) && class.Name == c.annotationClass() {
		return true
	}
	return class.Spec.Controller == cmp.Or(c.flags["controller-class"], "k8s.io/ingress-nginx")
}

func (c *controller) watches(namespace string) bool {
	return cmp.Or(c.flags["watch-namespace"], namespace) == namespace
}

// className returns the IngressClass name by which Ingresses usually select this ingress-nginx installation. If
// it serves several IngressClasses, those of its own Helm release are preferred. The planned Fairlead class is
// named after it.
func (c *controller) className(o *Objects) string {
	const releaseLabel = "app.kubernetes.io/instance"
	release := c.workload.GetLabels()[releaseLabel]

	var owned, ofRelease []string
	for i := range o.IngressClasses {
		class := &o.IngressClasses[i]
		if !c.owns(class) {
			continue
		}
		owned = append(owned, class.Name)
		if release != "" && class.Labels[releaseLabel] == release {
			ofRelease = append(ofRelease, class.Name)
		}
	}

	if len(ofRelease) > 0 {
		owned = ofRelease
	}
	if len(owned) == 0 || slices.Contains(owned, c.annotationClass()) {
		return c.annotationClass()
	}
	return slices.Min(owned)
}
