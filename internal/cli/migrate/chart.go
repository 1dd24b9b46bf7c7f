package migrate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	networkingv1 "k8s.io/api/networking/v1"
)

// nginxDefaults holds the defaults of the chart that the check depends on, and rke2Defaults what RKE2 changes.
const (
	nginxDefaults = `
controller:
  name: controller
  kind: Deployment
  ingressClass: nginx
  ingressClassResource: {enabled: true, name: nginx, controllerValue: k8s.io/ingress-nginx}
  publishService: {enabled: true}
  service:
    enabled: true
    external: {enabled: true}
    type: LoadBalancer
    enableHttp: true
    enableHttps: true
    ports: {http: 80, https: 443}
    targetPorts: {http: http, https: https}
defaultBackend: {name: defaultbackend}`
	rke2Defaults = `controller: {kind: DaemonSet, watchIngressWithoutClass: true, service: {enabled: false}}`
)

// chartOutput collects the objects that the ingress-nginx chart renders, with the fields that the check reads.
type chartOutput struct {
	release
	fullName, controllerName string
	labels                   map[string]any
	flags                    map[string]string
	documents                []document
}

func renderNginxChart(rel release) []document {
	c := &chartOutput{release: rel, flags: map[string]string{}}
	c.values = tree{}
	c.mergeText("the chart", nginxDefaults)
	if rel.chart == rke2Chart {
		c.mergeText("the chart", rke2Defaults)
	}
	c.values = c.values.merge(rel.values)

	app := cmp.Or(c.values.text("nameOverride"), rel.chart)
	c.fullName = rel.name
	if !strings.Contains(rel.name, app) {
		c.fullName += "-" + app
	}
	c.fullName = cmp.Or(c.values.text("fullnameOverride"), c.fullName)
	c.controllerName = c.fullName + "-" + c.values.text("controller.name")
	c.namespace = cmp.Or(c.values.text("namespaceOverride"), rel.namespace, nginxChart)
	c.labels = map[string]any{"app.kubernetes.io/name": app, "app.kubernetes.io/instance": rel.name}

	c.addConfigMaps()
	c.addServices()
	c.addClasses()
	c.addWorkload()
	return c.documents
}

func (c *chartOutput) enabled(path string) bool {
	value := c.values.text(path)
	return value != "" && value != "false"
}

// texts returns a map of the values, with scalars converted to strings.
func (c *chartOutput) texts(path string) map[string]any {
	templates := strings.NewReplacer("{{ .Release.Namespace }}", c.namespace, "{{ .Release.Name }}", c.name)
	texts := map[string]any{}
	for key, value := range c.values.stringMap(path) {
		texts[key] = templates.Replace(value)
	}
	return texts
}

func (c *chartOutput) add(version, kind, name string, body tree) {
	d := c.source.manifest(version, kind, c.namespace, name)
	d.tree = d.merge(body)
	c.documents = append(c.documents, d)
}

func (c *chartOutput) addConfigMaps() {
	config := map[string]any{}
	if c.enabled("controller.allowSnippetAnnotations") {
		config["allow-snippet-annotations"] = "true"
	}
	for _, extra := range []struct{ path, suffix, key, flag string }{
		{path: "controller.addHeaders", suffix: "-custom-add-headers", key: "add-headers"},
		{path: "controller.proxySetHeaders", suffix: "-custom-proxy-headers", key: "proxy-set-headers"},
		{path: "tcp", suffix: "-tcp", flag: flagTCPServices},
		{path: "udp", suffix: "-udp", flag: flagUDPServices},
	} {
		data := c.texts(extra.path)
		if len(data) == 0 {
			continue
		}
		name := c.fullName + extra.suffix
		c.add("v1", "ConfigMap", name, tree{}.with(data, "data"))
		if extra.key != "" {
			config[extra.key] = c.namespace + "/" + name
		} else {
			c.flags[extra.flag] = "$(POD_NAMESPACE)/" + name
		}
	}
	maps.Copy(config, c.texts("controller.config"))

	c.flags[flagConfigMap] = cmp.Or(c.values.text("controller.configMapNamespace"), "$(POD_NAMESPACE)") + "/" + c.controllerName
	// Missing values may restrict access. Without the ConfigMap, the check blocks the controller's hosts.
	if len(c.missing) == 0 {
		c.add("v1", "ConfigMap", c.controllerName, tree{}.with(config, "data"))
	}
}

func (c *chartOutput) addServices() {
	if c.enabled("defaultBackend.enabled") {
		name := c.fullName + "-" + c.values.text("defaultBackend.name")
		c.flags["default-backend-service"] = "$(POD_NAMESPACE)/" + name
		c.add("v1", "Service", name, tree{}.with([]any{map[string]any{"port": 80, "protocol": "TCP"}}, "spec", "ports"))
	}
	if !c.enabled("controller.service.enabled") {
		return
	}
	if c.enabled("controller.service.external.enabled") {
		c.addService(c.controllerName, "controller.service")
	}
	if c.enabled("controller.service.internal.enabled") && len(c.texts("controller.service.internal.annotations")) > 0 {
		c.addService(c.controllerName+"-internal", "controller.service.internal")
	}
}

func (c *chartOutput) addService(name, path string) {
	own := c.values.at(path)
	inherited := c.values.at("controller.service").merge(own)

	var ports []any
	for _, port := range []struct{ name, toggle string }{{"http", "enableHttp"}, {"https", "enableHttps"}} {
		if c.enabled("controller.service." + port.toggle) {
			ports = append(ports, map[string]any{
				"name":       port.name,
				"protocol":   "TCP",
				"port":       inherited.at("ports." + port.name).value,
				"targetPort": inherited.at("targetPorts." + port.name).value,
			})
		}
	}
	spec := map[string]any{
		"type":     cmp.Or(own.text("type"), c.values.text("controller.service.type")),
		"selector": c.labels,
		"ports":    ports,
	}
	for _, field := range []string{
		"loadBalancerIP", "loadBalancerClass", "loadBalancerSourceRanges", "externalIPs", "externalTrafficPolicy",
		"ipFamilies", "ipFamilyPolicy",
	} {
		if own.text(field) != "" {
			spec[field] = own.at(field).value
		}
	}
	c.add("v1", "Service", name, tree{}.with(spec, "spec").with(c.texts(path+".annotations"), "metadata", "annotations"))

	if c.enabled("controller.publishService.enabled") && c.flags["publish-service"] == "" {
		c.flags["publish-service"] = cmp.Or(c.values.text("controller.publishService.pathOverride"), "$(POD_NAMESPACE)/"+name)
	}
}

func (c *chartOutput) addClasses() {
	class := c.values.at("controller.ingressClassResource")
	c.flags["controller-class"] = class.text("controllerValue")
	if !c.enabled("controller.ingressClassResource.enabled") {
		return
	}

	body := tree{}.with(class.text("controllerValue"), "spec", "controller").with(c.labels, "metadata", "labels")
	for _, alias := range class.list("aliases") {
		c.add("networking.k8s.io/v1", "IngressClass", alias.String(), body)
	}
	if c.enabled("controller.ingressClassResource.default") {
		body = body.with("true", "metadata", "annotations", networkingv1.AnnotationIsDefaultIngressClass)
	}
	c.add("networking.k8s.io/v1", "IngressClass", class.text("name"), body)
}

func (c *chartOutput) addWorkload() {
	for flag, path := range map[string]string{
		"ingress-class":               "controller.ingressClass",
		"ingress-class-by-name":       "controller.ingressClassByName",
		"watch-ingress-without-class": "controller.watchIngressWithoutClass",
		"watch-namespace-selector":    "controller.scope.namespaceSelector",
	} {
		if c.enabled(path) {
			c.flags[flag] = c.values.text(path)
		}
	}
	if c.enabled("controller.scope.enabled") {
		c.flags["watch-namespace"] = cmp.Or(c.values.text("controller.scope.namespace"), "$(POD_NAMESPACE)")
	}
	for flag, value := range c.values.stringMap("controller.extraArgs") {
		c.flags[flag] = cmp.Or(value, "true")
	}

	args := []any{"/nginx-ingress-controller"}
	for _, flag := range slices.Sorted(maps.Keys(c.flags)) {
		args = append(args, fmt.Sprintf("--%s=%s", flag, c.flags[flag]))
	}
	container := map[string]any{"name": "controller", "args": args}
	if c.enabled("controller.hostPort.enabled") {
		container["ports"] = []any{map[string]any{"hostPort": 80}}
	}
	pod := tree{}.with(c.labels, "metadata", "labels").
		with(c.enabled("controller.hostNetwork"), "spec", "hostNetwork").
		with([]any{container}, "spec", "containers")
	workload := tree{}.with(c.labels, "metadata", "labels").with(pod.value, "spec", "template")
	c.add("apps/v1", c.values.text("controller.kind"), c.controllerName, workload)
}
