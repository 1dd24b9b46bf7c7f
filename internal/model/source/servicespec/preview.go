package servicespec

import v1 "k8s.io/api/core/v1"

// Preview returns what the agent would request for s, with the warnings about ignored settings. It needs no
// cluster. The target ports of the result are not meaningful. The command migrate check uses it.
func Preview(s *v1.Service) Request {
	// A manifest has no node ports yet, and Pod targets need none.
	const placeholderNodePort = 30000
	s = s.DeepCopy()
	for i := range s.Spec.Ports {
		s.Spec.Ports[i].NodePort = placeholderNodePort
	}

	want := Build("", s, "", nil)
	want.WarnIgnored(s)
	return want
}
