package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// DNSSecret is the Secret in the system namespace that config/rbac/dns lets the manager read.
	DNSSecret = "fairlead-dns"
	// AnnotationDNSPriority is an integer on a LoadBalancer that defaults to 0. If LoadBalancers in
	// one namespace have the same DNS name, the name moves to one with a higher priority as soon as
	// that one can serve traffic.
	AnnotationDNSPriority = "fairlead.dev/dns-priority"
	// FinalizerDNSRecord keeps a DNSRecord until its records are removed from the DNS server.
	FinalizerDNSRecord = "fairlead.dev/dns-record"
)

// Condition types of a DNSRecord.
const (
	// ConditionPublished is true if the DNS server has the record. With spec.externalDNS, it is true
	// once external-dns has read the DNSEndpoint.
	ConditionPublished = "Published"
	// ConditionCertificateReady is true if the cert-manager Certificate is ready, and no control plane
	// Machine is known to serve an earlier one.
	ConditionCertificateReady = "CertificateReady"
)

// ConditionDNSFailed is true if a hostname of a Route is in a DNSZone, but is refused or cannot be
// published. Otherwise, the Route does not have the condition.
const ConditionDNSFailed = "DNSFailed"

// Reasons in the conditions of a DNSRecord, and in the events and conditions of the objects that use its name.
const (
	// ReasonDNSRecordNotOwned: the DNS server has a record for the name that this DNSZone did not
	// create; delete that record, or use another name.
	ReasonDNSRecordNotOwned = "DNSRecordNotOwned"
	// ReasonDNSUpdateFailed: the DNS server is unreachable or refused the update, which is retried;
	// see the message for the fix.
	ReasonDNSUpdateFailed = "DNSUpdateFailed"
	// ReasonDNSNameNotAllowed: the DNSZone does not let the namespace publish the name; ask the hub
	// administrator to add it to the DNSZone's spec.allow.
	ReasonDNSNameNotAllowed = "DNSNameNotAllowed"
	// ReasonDNSNameInUse: the name is published for another namespace; use another name.
	ReasonDNSNameInUse = "DNSNameInUse"
)

// Reasons in the Ready condition of a DNSZone.
const (
	// ReasonDNSZoneUnavailable: the DNSZone's credentials are missing or refused, or its DNS server is
	// unreachable or lacks the zone; see the message for the fix.
	ReasonDNSZoneUnavailable = "DNSZoneUnavailable"
	// ReasonMachinesOutdated: the name's certificate was renewed, but control plane Machines still serve
	// the previous one; replace them with the command in the message.
	ReasonMachinesOutdated = "MachinesOutdated"
	// ReasonDuplicateDNSZone: the DNSZone is not used because an older one has the same spec.zone; merge
	// the two.
	ReasonDuplicateDNSZone = "DuplicateDNSZone"
)

// DNSGrant lets namespaces publish names.
type DNSGrant struct {
	// namespaces lists namespaces of the hub. "*" stands for all of them.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=63
	// +listType=set
	Namespaces []string `json:"namespaces"`
	// names lists DNS names. "*." at the start stands for one or more labels. "{namespace}" stands for
	// the namespace, as in "*.{namespace}.example.com".
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=253
	// +kubebuilder:validation:items:Pattern=`^(\*\.)?([-a-z0-9.]|\{namespace\})+$`
	// +listType=set
	Names []string `json:"names"`
}

// TSIG signs updates with a shared key (RFC 8945).
type TSIG struct {
	// keyName is the name of the key on the DNS server.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	KeyName string `json:"keyName"`
	// algorithm defaults to hmac-sha256.
	// +optional
	// +kubebuilder:validation:Enum=hmac-sha256;hmac-sha384;hmac-sha512
	Algorithm string `json:"algorithm,omitempty"`
	// secretRef selects the key in base64, as it appears in the DNS server's configuration.
	SecretRef SecretKeyReference `json:"secretRef"`
}

// GSSTSIG signs updates with Kerberos (RFC 3645), as Active Directory requires.
type GSSTSIG struct {
	// realm is the Kerberos realm, such as CORP.EXAMPLE.COM.
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[-A-Za-z0-9._]+$`
	Realm string `json:"realm"`
	// kdc is the host and port of the key distribution center. Defaults to port 88 of the DNS server.
	// +optional
	// +kubebuilder:validation:MaxLength=259
	// +kubebuilder:validation:Pattern=`^\S+:[0-9]+$`
	KDC string `json:"kdc,omitempty"`
	// username is the account that may update the zone, without the realm.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Username string `json:"username"`
	// passwordSecretRef selects the account's password.
	PasswordSecretRef SecretKeyReference `json:"passwordSecretRef"`
}

// RFC2136 publishes records with dynamic updates over TCP.
//
// +kubebuilder:validation:XValidation:rule="has(self.tsig) != has(self.gssTSIG)",message="set exactly one of tsig and gssTSIG"
type RFC2136 struct {
	// server is the host and port of the zone's primary server, such as ns.example.com:53. With
	// gssTSIG, the host must be the name in the server's Kerberos principal, not an IP address.
	// +kubebuilder:validation:MaxLength=259
	// +kubebuilder:validation:Pattern=`^\S+:[0-9]+$`
	Server string `json:"server"`
	// +optional
	TSIG *TSIG `json:"tsig,omitempty"`
	// +optional
	GSSTSIG *GSSTSIG `json:"gssTSIG,omitempty"`
}

// PowerDNS publishes records with the HTTP API of a PowerDNS Authoritative Server.
type PowerDNS struct {
	// url is the address of the API without a path, such as https://pdns.example.com:8081.
	// +kubebuilder:validation:MaxLength=1024
	// +kubebuilder:validation:Pattern=`^https?://\S+$`
	URL string `json:"url"`
	// apiKeySecretRef selects the API key.
	APIKeySecretRef SecretKeyReference `json:"apiKeySecretRef"`
	// caBundle holds the PEM certificates that verify an https URL. Defaults to the system's, which
	// are Mozilla's root CAs in Fairlead's image.
	// +optional
	// +kubebuilder:validation:MaxLength=65536
	CABundle string `json:"caBundle,omitempty"`
}

// Route53 publishes records in an Amazon Route 53 hosted zone. It requires the AWS provider.
type Route53 struct {
	// hostedZoneID is the ID of the hosted zone.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=64
	HostedZoneID string `json:"hostedZoneID"`
	// roleARN is a role to assume, for a hosted zone in another account.
	// +optional
	// +kubebuilder:validation:MaxLength=2048
	RoleARN string `json:"roleARN,omitempty"`
	// externalID is the external ID that the role's trust policy requires.
	// +optional
	// +kubebuilder:validation:MaxLength=1224
	ExternalID string `json:"externalID,omitempty"`
}

// ExternalDNS publishes records as DNSEndpoint objects in the fairlead-system namespace, for an
// external-dns installation with --source=crd.
type ExternalDNS struct {
	// labels are set on the DNSEndpoints, for external-dns's --label-filter.
	// +optional
	// +kubebuilder:validation:MaxProperties=16
	Labels map[string]string `json:"labels,omitempty"`
}

// CertificateIssuer refers to an issuer of cert-manager.
type CertificateIssuer struct {
	// name is the name of the issuer.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// kind defaults to ClusterIssuer.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Kind string `json:"kind,omitempty"`
	// group defaults to cert-manager.io.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Group string `json:"group,omitempty"`
}

// DNSZoneSpec says where records are published, and who may publish them.
//
// +kubebuilder:validation:XValidation:rule="[has(self.rfc2136), has(self.powerDNS), has(self.route53), has(self.externalDNS)].filter(x, x).size() == 1",message="set exactly one of rfc2136, powerDNS, route53 and externalDNS"
type DNSZoneSpec struct {
	// zone is the name of the zone on the DNS server, such as example.com. It is immutable.
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:XValidation:rule="!format.dns1123Subdomain().validate(self).hasValue()",message="zone must be a DNS name in lower case without a final dot, such as example.com"
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="zone is immutable: create another DNSZone"
	Zone string `json:"zone"`
	// ownerID marks the records of this hub. Fairlead changes only records with this mark, so give
	// each hub that uses the zone its own value. It is immutable.
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[-a-z0-9.]+$`
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="ownerID is immutable, because it identifies the existing records"
	OwnerID string `json:"ownerID"`
	// allow says which namespaces may publish which names.
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	Allow []DNSGrant `json:"allow"`
	// ttl is the time to live of the records, in seconds. Defaults to 60.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=86400
	TTL int32 `json:"ttl,omitempty"`
	// resolver is the host and port of the DNS server that the DNSResolvable condition asks for names
	// in this zone. Defaults to the manager's --dns-resolver.
	// +optional
	// +kubebuilder:validation:MaxLength=259
	// +kubebuilder:validation:Pattern=`^\S+:[0-9]+$`
	Resolver string `json:"resolver,omitempty"`
	// certificateIssuer requests a cert-manager Certificate for each published alternate endpoint. The
	// Certificate and its Secret are named HOST-tls, in the LoadBalancer's namespace.
	// +optional
	CertificateIssuer *CertificateIssuer `json:"certificateIssuer,omitempty"`
	// +optional
	RFC2136 *RFC2136 `json:"rfc2136,omitempty"`
	// +optional
	PowerDNS *PowerDNS `json:"powerDNS,omitempty"`
	// +optional
	Route53 *Route53 `json:"route53,omitempty"`
	// +optional
	ExternalDNS *ExternalDNS `json:"externalDNS,omitempty"`
}

// DNSZoneStatus is the observed state of a DNSZone.
type DNSZoneStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// conditions has Ready, which is true if the DNS server has the zone and accepts the credentials.
	// Each DNSRecord reports whether the server lets them change its name.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// DNSZone publishes the endpoints of LoadBalancers and the hostnames of Routes in a DNS zone.
// Deleting it leaves the records on the DNS server.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:resource:path=dnszones,scope=Cluster,categories=fairlead
// +kubebuilder:printcolumn:name="Zone",type=string,JSONPath=`.spec.zone`
// +kubebuilder:printcolumn:name="Owner",type=string,JSONPath=`.spec.ownerID`
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type DNSZone struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec DNSZoneSpec `json:"spec"`
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status DNSZoneStatus `json:"status,omitempty"`
}

// DNSZoneList is a list of DNSZones.
//
// +kubebuilder:object:root=true
type DNSZoneList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []DNSZone `json:"items"`
}

// DNSSource is the object whose addresses a name resolves to.
type DNSSource struct {
	// kind is the kind of the object.
	// +kubebuilder:validation:Enum=LoadBalancer;Route
	Kind string `json:"kind"`
	// namespace is the namespace of the object.
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace"`
	// name is the name of the object.
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// originNamespace is the namespace in the tenant cluster that a Route was created for.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	OriginNamespace string `json:"originNamespace,omitempty"`
}

// DNSRecordSpec is the desired content of one DNS name.
type DNSRecordSpec struct {
	// host is the DNS name. It can start with "*.".
	// +kubebuilder:validation:MaxLength=253
	Host string `json:"host"`
	// zoneName is the name of the DNSZone.
	// +kubebuilder:validation:MaxLength=253
	ZoneName string `json:"zoneName"`
	// targets lists IP addresses for A and AAAA records, or one hostname for a CNAME record.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=atomic
	Targets []string  `json:"targets"`
	Source  DNSSource `json:"source"`
	// alternate is true if host is an alternate endpoint of a LoadBalancer.
	// +optional
	Alternate bool `json:"alternate,omitempty"`
}

// IssuedCertificate describes a certificate from cert-manager.
type IssuedCertificate struct {
	// issueTime is when Fairlead noticed the renewal, or the start of the first certificate's validity.
	// Machines that were bootstrapped before this time have an earlier certificate.
	// +required
	IssueTime metav1.Time `json:"issueTime"`
	// notAfter is when the certificate expires.
	// +required
	NotAfter metav1.Time `json:"notAfter"`
	// outdatedMachines names the control plane Machines that still serve an earlier certificate.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=atomic
	OutdatedMachines []string `json:"outdatedMachines,omitempty"`
}

// DNSRecordStatus is the observed state of a DNSRecord.
type DNSRecordStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// certificate identifies the current certificate, if the name has one.
	// +optional
	Certificate *IssuedCertificate `json:"certificate,omitempty"`
	// conditions are Published, and CertificateReady if the name has a Certificate.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// DNSRecord is a name that Fairlead publishes in a DNSZone. Only Fairlead writes it.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:resource:path=dnsrecords,scope=Cluster,categories=fairlead
// +kubebuilder:printcolumn:name="Targets",type=string,JSONPath=`.spec.targets`
// +kubebuilder:printcolumn:name="Namespace",type=string,JSONPath=`.spec.source.namespace`
// +kubebuilder:printcolumn:name="Source",type=string,JSONPath=`.spec.source.name`
// +kubebuilder:printcolumn:name="Published",type=string,JSONPath=`.status.conditions[?(@.type=="Published")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Published")].reason`,priority=1
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type DNSRecord struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec DNSRecordSpec `json:"spec"`
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status DNSRecordStatus `json:"status,omitempty"`
}

// DNSRecordList is a list of DNSRecords.
//
// +kubebuilder:object:root=true
type DNSRecordList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []DNSRecord `json:"items"`
}
