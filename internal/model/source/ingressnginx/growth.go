package ingressnginx

import (
	"errors"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/translate"
)

// reportGrowth warns if the annotations together add more bytes to a request than the hub allows, although each is
// valid alone. All paths share the annotations, so it measures only the first rule with a backend.
func (t *translation) reportGrowth() {
	for _, host := range t.hosts {
		for _, rule := range host.Rules {
			if rule.Backend == "" {
				continue
			}
			if err := checkActions(rule); errors.Is(err, translate.ErrGrowth) {
				t.problems.Add(clusterv1.ReasonNotSupported, "Requests get status 503 because %v", err)
			}
			return
		}
	}
}
