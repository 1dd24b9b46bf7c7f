package externallb

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
)

const (
	// recordAnnotation holds a serviceRecord as JSON. One write changes both the record and the ports.
	recordAnnotation = "fairlead.dev/external-load-balancer-state"
	// maxPublicAddresses is the maximum length of an Address's spec.public.
	maxPublicAddresses = 16
)

// serviceRecord is the controller's state for one Service. It is stored in an annotation of the Service, so
// that it survives a restart of the manager.
type serviceRecord struct {
	Pool string `json:"pool"`
	// AddressUID and Holders identify the allocation of a whole address. A restore can change the UID.
	AddressUID types.UID `json:"addressUID,omitempty"`
	Holders    []string  `json:"holders,omitempty"`
	// Accepted lists the ports that passed a trial.
	Accepted []ipam.Port `json:"accepted,omitempty"`
	Trial    *trial      `json:"trial,omitempty"`
	// OnNodes is true once the load balancer has had a Node's address. Its status can be empty during a change.
	OnNodes bool `json:"onNodes,omitempty"`
	// MixingFailedAt is the generation of the pool at which a second protocol cost the load balancer its address.
	MixingFailedAt int64 `json:"mixingFailedAt,omitempty"`
}

// trial describes ports that the load balancer has yet to accept.
type trial struct {
	Ports []ipam.Port `json:"ports"`
	// Initial is true if the Service was created with these ports.
	Initial bool `json:"initial,omitempty"`
	// After is the version of the Service's last event before the trial.
	After proxystate.Version `json:"after,omitempty"`
	// Public has the load balancer's addresses before the trial.
	Public []v1alpha1.PublicAddress `json:"public,omitempty"`
}

func (r serviceRecord) ports() []ipam.Port {
	if r.Trial == nil {
		return ipam.SortPorts(r.Accepted)
	}
	return ipam.SortPorts(slices.Concat(r.Accepted, r.Trial.Ports))
}

// belongsTo reports whether the Service was created for the allocation that owner describes.
func (r serviceRecord) belongsTo(owner serviceRecord) bool {
	stillHolds := func(holder string) bool { return slices.Contains(owner.Holders, holder) }
	return r.Pool == owner.Pool && (r.AddressUID == owner.AddressUID || slices.ContainsFunc(r.Holders, stillHolds))
}

// recordOf returns a record without a pool if the Service is nil or has lost its annotation.
func recordOf(service *corev1.Service) serviceRecord {
	var record serviceRecord
	if service == nil || json.Unmarshal([]byte(service.Annotations[recordAnnotation]), &record) != nil {
		return serviceRecord{}
	}
	return record
}

// ServiceName returns the name of the Service for an internal address.
func ServiceName(address netip.Addr) string {
	return "fairlead-" + strings.ReplaceAll(ipam.AddressName(address), ".", "-")
}

func isManagedService(service *corev1.Service) bool {
	return metav1.HasLabel(service.ObjectMeta, v1alpha1.LabelExternalLoadBalancer) || recordOf(service).Pool != ""
}

// desiredService returns the Service of type LoadBalancer that requests an external load balancer, such as a
// cloud's, in front of the proxies. record lists its ports, and is stored in an annotation so that it
// survives a restart of the manager. It keeps what others have added to have, which may be nil.
func desiredService(have *corev1.Service, d *demand, record serviceRecord) *corev1.Service {
	settings := d.pool.Spec.ExternalLoadBalancer
	service := have.DeepCopy()
	if service == nil {
		service = &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: ServiceName(d.address)}}
		service.Spec.IPFamilies = []corev1.IPFamily{corev1.IPFamily(ipam.FamilyOf(d.address))}
	}
	if service.Spec.Type != corev1.ServiceTypeLoadBalancer && settings.LoadBalancerClass != "" {
		service.Spec.LoadBalancerClass = new(settings.LoadBalancerClass) // It is immutable afterwards.
	}

	kube.SetOwnedMetadata(&service.ObjectMeta, settings.Labels, settings.Annotations)
	setProxyProtocol(service, d.proxyProtocol)
	encoded, _ := json.Marshal(record) // It has only strings, numbers and booleans.
	service.Annotations[recordAnnotation] = string(encoded)
	service.Labels[v1alpha1.LabelExternalLoadBalancer] = ipam.AddressName(d.address)
	// The manager's cache and admission policy require this key. No single LoadBalancer owns the Service.
	service.Labels[v1alpha1.LabelLoadBalancerName] = ""

	service.Spec.Type = corev1.ServiceTypeLoadBalancer
	service.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
	service.Spec.AllocateLoadBalancerNodePorts = new(true)
	service.Spec.Selector = nil

	existing := servicePorts(have)
	service.Spec.Ports = nil
	for _, p := range record.ports() {
		port, ok := existing[p]
		if !ok {
			port = corev1.ServicePort{Protocol: corev1.Protocol(p.Protocol), Port: p.Number, TargetPort: intstr.FromInt32(p.Number)}
		}
		port.Name = fmt.Sprintf("%s-%d", strings.ToLower(p.Protocol), p.Number)
		service.Spec.Ports = append(service.Spec.Ports, port)
	}
	return service
}

// servicePorts returns the ports that an external load balancer's Service already has, by protocol and
// number. It returns nil if the Service does not exist.
func servicePorts(service *corev1.Service) map[ipam.Port]corev1.ServicePort {
	if service == nil {
		return nil
	}
	ports := map[ipam.Port]corev1.ServicePort{}
	for _, p := range service.Spec.Ports {
		ports[ipam.Port{Protocol: string(p.Protocol), Number: p.Port}] = p
	}
	return ports
}

// publicAddresses returns the addresses in the status of a Service, which may be nil, as an Address lists them
// in spec.public.
func publicAddresses(service *corev1.Service) (public []v1alpha1.PublicAddress) {
	if service == nil {
		return nil
	}
	for _, in := range service.Status.LoadBalancer.Ingress {
		routed := in.IP != "" && (in.IPMode == nil || *in.IPMode == corev1.LoadBalancerIPModeVIP)
		if in.IP != "" || in.Hostname != "" {
			public = append(public, v1alpha1.PublicAddress{IP: in.IP, Hostname: in.Hostname, Routed: routed})
		}
	}
	return public[:min(len(public), maxPublicAddresses)]
}
