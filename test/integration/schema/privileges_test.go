package schema_test

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"
)

// privileges lists what a container has beyond the restricted Pod Security Standard with a read-only root,
// and beyond OpenShift's restricted-v2, which assigns the IDs and the SELinux context.
func privileges(pod *corev1.PodSpec, c corev1.Container) []string {
	shared := ptr.Deref(pod.SecurityContext, corev1.PodSecurityContext{})
	own := ptr.Deref(c.SecurityContext, corev1.SecurityContext{})
	capabilities := ptr.Deref(own.Capabilities, corev1.Capabilities{})
	seccomp := ptr.Deref(own.SeccompProfile, ptr.Deref(shared.SeccompProfile, corev1.SeccompProfile{}))
	seLinux := ptr.Deref(own.SELinuxOptions, ptr.Deref(shared.SELinuxOptions, corev1.SELinuxOptions{}))

	var all []string
	if seLinux.Type != "" {
		all = append(all, seLinux.Type)
	}
	for name, has := range map[string]bool{
		"root":                 !ptr.Deref(own.RunAsNonRoot, ptr.Deref(shared.RunAsNonRoot, false)),
		"fixed ID":             cmp.Or(own.RunAsUser, shared.RunAsUser, own.RunAsGroup, shared.RunAsGroup, shared.FSGroup) != nil,
		"privileged":           ptr.Deref(own.Privileged, false),
		"escalation":           ptr.Deref(own.AllowPrivilegeEscalation, true),
		"writable image":       !ptr.Deref(own.ReadOnlyRootFilesystem, false),
		"default capabilities": !slices.Contains(capabilities.Drop, "ALL"),
		"all system calls":     seccomp.Type != corev1.SeccompProfileTypeRuntimeDefault,
		"hostNetwork":          pod.HostNetwork,
		"hostPID":              pod.HostPID,
		"hostIPC":              pod.HostIPC,
	} {
		if has {
			all = append(all, name)
		}
	}
	for _, capability := range capabilities.Add {
		all = append(all, string(capability))
	}
	for _, volume := range pod.Volumes {
		if volume.HostPath != nil {
			all = append(all, volume.HostPath.Path)
		}
	}
	slices.Sort(all)
	return all
}

// checkPrivileges checks every container in a YAML stream, which must have at least one.
func checkPrivileges(t *testing.T, manifests string) {
	t.Helper()
	// The lists are sorted. All other containers have no privileges.
	allowed := map[string][]string{
		"proxy": {
			"/run/fairlead", "/var/lib/fairlead", "NET_ADMIN", "NET_BIND_SERVICE", "NET_RAW",
			"fixed ID", "hostNetwork", "root", "spc_t",
		},
		// Without an API server, a static Pod can get its token only from the host.
		"host-proxy": {
			"/etc/fairlead", "/run/fairlead", "/var/lib/fairlead", "NET_ADMIN", "NET_BIND_SERVICE", "NET_RAW",
			"fixed ID", "hostNetwork", "root", "spc_t",
		},
		"envoy": {"/run/fairlead/envoy", "/var/lib/fairlead/envoy-supervisor", "fixed ID", "hostNetwork", "spc_t"},
		"api-proxy": {
			"/etc/kubernetes/kubelet.conf", "/var/lib/fairlead-api-proxy", "/var/lib/kubelet/pki",
			"fixed ID", "hostNetwork", "root", "spc_t",
		},
	}

	checked := 0
	for _, o := range decodeManifests(t, manifests) {
		pod := podSpecOf(t, &o)
		for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
			checked++
			if got := privileges(pod, c); !slices.Equal(got, allowed[c.Name]) {
				t.Errorf("container %s of %s has the privileges %q, want %q", c.Name, o.GetName(), got, allowed[c.Name])
			}
		}
	}
	if checked == 0 {
		t.Error("the manifests have no containers")
	}
}

// podSpecOf returns an empty spec for an object that runs no Pods.
func podSpecOf(t *testing.T, o *unstructured.Unstructured) *corev1.PodSpec {
	t.Helper()
	path := []string{"spec", "template", "spec"}
	if o.GetKind() == "Pod" {
		path = []string{"spec"}
	}
	fields, found, err := unstructured.NestedMap(o.Object, path...)
	kubetest.Must(t, err)

	pod := &corev1.PodSpec{}
	if found {
		kubetest.Must(t, runtime.DefaultUnstructuredConverter.FromUnstructured(fields, pod))
	}
	return pod
}

func TestManifestsGrantOnlyListedPrivileges(t *testing.T) {
	for _, pattern := range []string{"../../../config/*/*.yaml", "../../../providers/*/config/*.yaml"} {
		files, err := filepath.Glob(pattern)
		kubetest.Must(t, err)

		var workloads []string
		for _, file := range files {
			if text := read(t, file); strings.Contains(text, " containers:") {
				workloads = append(workloads, text)
			}
		}
		checkPrivileges(t, strings.Join(workloads, "\n---\n"))
	}
}
