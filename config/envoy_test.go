package config_test

import (
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
)

func TestEnvoyBootstrapIsTheTestedOne(t *testing.T) {
	if got, want := string(read(t, "proxy-envoy/envoy.json")), string(envoy.Bootstrap("/run/fairlead/envoy")); got != want {
		t.Errorf("proxy-envoy/envoy.json is out of date; replace it with:\n%s", want)
	}
}

func TestEnvoyKnowsItsMemoryLimit(t *testing.T) {
	container := workloads(t, "proxy-envoy/envoy.yaml")[0].Spec.Template.Spec.Containers[0]
	if container.Resources.Limits.Memory().IsZero() {
		t.Error("the container has no memory limit")
	}
	if want := "--memory-limit=$(MEMORY_LIMIT)"; !slices.Contains(container.Command, want) {
		t.Errorf("the container has the command %q, want one with %q", container.Command, want)
	}
	if env := container.Env[0]; env.Name != "MEMORY_LIMIT" || env.ValueFrom.ResourceFieldRef.Resource != "limits.memory" {
		t.Errorf("got the variable %v, want MEMORY_LIMIT with the container's limit", env)
	}

	unit := string(read(t, "systemd/fairlead-envoy@.service"))
	_, rest, _ := strings.Cut(unit, "\nMemoryMax=")
	limit, _, _ := strings.Cut(rest, "\n")
	for _, want := range []string{"\nEnvironment=MEMORY_LIMIT=" + limit + "\n", "--memory-limit=${MEMORY_LIMIT}"} {
		if !strings.Contains(unit, want) {
			t.Errorf("fairlead-envoy@.service lacks %q", want)
		}
	}
}

func TestEnvoyDoesNotStartInHomeOfImageUser(t *testing.T) {
	container := workloads(t, "proxy-envoy/envoy.yaml")[0].Spec.Template.Spec.Containers[0]
	if container.WorkingDir != "/" {
		t.Errorf("the container has the working directory %q, want /", container.WorkingDir)
	}
}

func TestProxyIsInGroupOfEnvoy(t *testing.T) {
	own := workloads(t, "proxy-envoy/envoy.yaml")[0].Spec.Template.Spec.Containers[0].SecurityContext
	if *own.RunAsUser != envoy.UserID || *own.RunAsGroup != envoy.UserID {
		t.Errorf("Envoy runs as %d:%d, want %d for both", *own.RunAsUser, *own.RunAsGroup, envoy.UserID)
	}
	groups := workloads(t, "proxy/proxy.yaml")[0].Spec.Template.Spec.SecurityContext.SupplementalGroups
	if !slices.Contains(groups, envoy.UserID) {
		t.Errorf("the proxy has the groups %v, want %d", groups, envoy.UserID)
	}
}

func TestEnvoyUnitHasNoPrivileges(t *testing.T) {
	lines := strings.Split(string(read(t, "systemd/fairlead-envoy@.service")), "\n")
	for _, want := range []string{"User=fairlead-envoy", "CapabilityBoundingSet=", "NoNewPrivileges=yes"} {
		if !slices.Contains(lines, want) {
			t.Errorf("fairlead-envoy@.service lacks the line %q", want)
		}
	}
}

func TestEnvoyPodDoesNotDependOnFairleadImage(t *testing.T) {
	pod := workloads(t, "proxy-envoy/envoy.yaml")[0].Spec.Template.Spec
	for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
		if !strings.HasPrefix(c.Image, "envoyproxy/") {
			t.Errorf("container %s has the image %s", c.Name, c.Image)
		}
		for _, mount := range c.VolumeMounts {
			if !mount.ReadOnly && mount.Name != "sockets" {
				t.Errorf("container %s can write to %s", c.Name, mount.MountPath)
			}
		}
	}
}
