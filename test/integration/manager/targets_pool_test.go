package manager_test

import (
	"os"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

// testMachinePool checks that the example targets and drains only the Machines of its MachinePool.
func testMachinePool(f *targetFixture) {
	example, err := os.ReadFile("../../../examples/cluster-api/machine-pool.yaml")
	kubetest.Must(f.t, err)
	f.lb = &clusterv1.LoadBalancer{}
	text := strings.NewReplacer("my-cluster", "prod", "default", f.name, "edge", f.name).Replace(string(example))
	kubetest.Must(f.t, yaml.UnmarshalStrict([]byte(text), f.lb))
	f.Create(f.t, f.lb)
	create := func(name, pool string) *unstructured.Unstructured {
		m := f.newMachine(name, "prod")
		m.SetLabels(map[string]string{targetstate.ClusterNameLabel: "prod", "cluster.x-k8s.io/pool-name": pool})
		f.Create(f.t, m)
		f.assignAddress(m)
		return m
	}
	create("other", "prod-pool-1")
	create("w1", "prod-pool-0")
	leaving := create("w2", "prod-pool-0")
	f.waitForStates("w1=active", "w2=active")
	if has, err := f.hasHook(f.t.Context(), leaving); err != nil || !has {
		f.t.Errorf("Machine w2 has no hook: %v, %v", leaving.GetAnnotations(), err)
	}
	f.Delete(f.t, leaving)
	f.waitForHookRemoval(leaving)
	f.finalize(leaving)
	f.waitForGroupTargets("w1=Serving")
}
