package foreignpolicy

import (
	"os"
	"slices"
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	"sigs.k8s.io/yaml"
)

func TestAgentMayListEveryPolicyKind(t *testing.T) {
	text, err := os.ReadFile("../../../../config/rbac/ingress/agent.yaml")
	if err != nil {
		t.Fatal(err)
	}
	first, _, _ := strings.Cut(string(text), "\n---\n")
	var role rbacv1.ClusterRole
	if err := yaml.Unmarshal([]byte(first), &role); err != nil {
		t.Fatal(err)
	}

	for _, k := range Kinds() {
		allows := func(r rbacv1.PolicyRule) bool {
			return slices.Contains(r.APIGroups, k.Group) && slices.Contains(r.Resources, k.Resource) && slices.Contains(r.Verbs, "list")
		}
		if !slices.ContainsFunc(role.Rules, allows) {
			t.Errorf("the agent cannot list %s.%s", k.Resource, k.Group)
		}
	}
}
