package elb

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/sdk/provider"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	ststypes "github.com/aws/aws-sdk-go-v2/service/sts/types"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// The identity kinds of Cluster API Provider AWS.
const (
	controllerIdentity = "AWSClusterControllerIdentity"
	staticIdentity     = "AWSClusterStaticIdentity"
	roleIdentity       = "AWSClusterRoleIdentity"

	// maxRoles limits a chain of roles, which could be a cycle.
	maxRoles = 5
)

// identity holds the spec fields of all three identity kinds.
type identity struct {
	AllowedNamespaces *struct {
		List     []string
		Selector metav1.LabelSelector
	}
	SecretRef         string
	SourceIdentityRef *contract.CredentialReference
	role
}

type role struct {
	RoleARN, SessionName, ExternalID, InlinePolicy string
	DurationSeconds                                int32
	PolicyARNs                                     []string
}

// credentialChain describes how to get credentials: start with a key, and assume each role in turn.
type credentialChain struct {
	// keyID is empty for the provider's own credentials.
	keyID, secretKey, token string
	roles                   []role
}

// account holds credentials and the AWS account that they belong to.
type account struct {
	credentials   aws.CredentialsProvider
	partition, id string
}

// account returns the AWS credentials for a request, and the account that they belong to. It caches them to avoid
// calling STS in every reconcile. It still reads Cluster API's identity objects in every call, so changes to their
// allowed namespaces take effect immediately.
func (p *Provider) account(ctx context.Context, r *request) (*account, error) {
	chain, err := p.config.resolve(ctx, r.Object.GetNamespace(), r.Credentials, 0)
	if err != nil {
		return nil, err
	}
	key := hash(64, r.aws.Region, fmt.Sprintf("%#v", chain))
	if cached, ok := p.accounts.Get(key); ok {
		return cached.(*account), nil
	}
	cfg := r.aws.Copy()
	if chain.keyID != "" {
		cfg.Credentials = credentials.NewStaticCredentialsProvider(chain.keyID, chain.secretKey, chain.token)
	}
	for _, role := range chain.roles {
		cfg.Credentials = aws.NewCredentialsCache(stscreds.NewAssumeRoleProvider(sts.NewFromConfig(cfg), role.RoleARN, role.configure),
			func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = time.Minute })
	}
	caller, err := sts.NewFromConfig(cfg).GetCallerIdentity(ctx, &sts.GetCallerIdentityInput{})
	if err != nil {
		return nil, err
	}
	user, err := arn.Parse(aws.ToString(caller.Arn))
	if err != nil {
		return nil, fmt.Errorf("parsing the caller identity: %w", err)
	}
	a := &account{credentials: cfg.Credentials, partition: user.Partition, id: user.AccountID}
	p.accounts.Add(key, a)
	return a, nil
}

func (r role) configure(o *stscreds.AssumeRoleOptions) {
	o.RoleSessionName, o.Duration = r.SessionName, time.Duration(r.DurationSeconds)*time.Second
	o.ExternalID, o.Policy = optional(r.ExternalID), optional(r.InlinePolicy)
	for _, policy := range r.PolicyARNs {
		o.PolicyARNs = append(o.PolicyARNs, ststypes.PolicyDescriptorType{Arn: &policy})
	}
}

// optional returns nil for an empty string, so that the SDK omits the parameter.
func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// resolve turns the credential reference of an object in namespace into an access key and the IAM roles to assume
// with it. The reference names a Secret, or an identity of Cluster API Provider AWS, which must allow the
// namespace. A role identity refers to a further identity, so resolve recurses; depth counts the roles so far.
func (c Config) resolve(ctx context.Context, namespace string, from provider.Credentials, depth int) (credentialChain, error) {
	// Omitting the reference must not bypass the restrictions on the provider's own credentials.
	ref := contract.CredentialReference{Kind: controllerIdentity, Name: "default"}
	if from.Ref != nil {
		ref = *from.Ref
	}
	if ref.APIGroup == "" && (ref.Kind == "" || ref.Kind == "Secret") {
		return chainFromSecret(ref.Name, from.Secret)
	}
	kind := strings.Replace(ref.Kind, "Principal", "Identity", 1) // The load balancer proposal uses the earlier names.
	if ref.APIGroup != "" && ref.APIGroup != awsClusterKind.Group || !slices.Contains([]string{controllerIdentity, staticIdentity, roleIdentity}, kind) {
		return credentialChain{}, provider.Terminal("credentials of kind %s are not supported; use Secret, %s, %s or %s", ref.Kind, controllerIdentity, staticIdentity, roleIdentity)
	}
	var o struct{ Spec identity }
	switch found, err := c.read(ctx, kind, client.ObjectKey{Name: ref.Name}, &o); {
	case err != nil:
		return credentialChain{}, err
	case !found && kind == controllerIdentity && ref.Name == "default":
		return credentialChain{}, nil
	case !found:
		return credentialChain{}, provider.Terminal("%s %s does not exist; create it, or correct the reference", kind, ref.Name)
	}
	if allowed, err := c.allows(ctx, o.Spec, namespace); err != nil {
		return credentialChain{}, fmt.Errorf("checking spec.allowedNamespaces of %s %s: %w", kind, ref.Name, err)
	} else if !allowed {
		return credentialChain{}, provider.Terminal("%s %s does not allow namespace %s; add it to the identity's spec.allowedNamespaces, or set spec.credentialRef", kind, ref.Name, namespace)
	}
	switch {
	case kind == controllerIdentity:
		return credentialChain{}, nil
	case kind == staticIdentity:
		s := &corev1.Secret{}
		if err := c.Reader.Get(ctx, client.ObjectKey{Namespace: c.IdentityNamespace, Name: o.Spec.SecretRef}, s); err != nil {
			return credentialChain{}, fmt.Errorf("reading the Secret of %s %s in namespace %s: %w", kind, ref.Name, c.IdentityNamespace, err)
		}
		return chainFromSecret(s.Name, s.Data)
	case depth == maxRoles:
		return credentialChain{}, provider.Terminal("%s %s is part of a cycle or a chain of more than %d roles; correct its spec.sourceIdentityRef", kind, ref.Name, maxRoles)
	}
	chain, err := c.resolve(ctx, namespace, provider.Credentials{Ref: o.Spec.SourceIdentityRef}, depth+1)
	chain.roles = append(chain.roles, o.Spec.role)
	return chain, err
}

func chainFromSecret(name string, data map[string][]byte) (credentialChain, error) {
	value := func(key string) string { return strings.TrimSpace(string(data[key])) }
	c := credentialChain{keyID: value("AccessKeyID"), secretKey: value("SecretAccessKey"), token: value("SessionToken")}
	if c.keyID == "" || c.secretKey == "" {
		return credentialChain{}, provider.Terminal("Secret %s must have the keys AccessKeyID and SecretAccessKey", name)
	}
	return c, nil
}

// allows reports whether objects in namespace may use the AWS credentials of an identity. It applies the rules of
// Cluster API Provider AWS: an unset allowedNamespaces allows no namespace, and an empty object allows all. An
// empty list or selector matches nothing.
func (c Config) allows(ctx context.Context, id identity, namespace string) (bool, error) {
	allowed := id.AllowedNamespaces
	if allowed == nil {
		return false, nil
	}
	s := allowed.Selector
	if allowed.List == nil && s.MatchLabels == nil && s.MatchExpressions == nil || slices.Contains(allowed.List, namespace) {
		return true, nil
	}
	selector, err := metav1.LabelSelectorAsSelector(&s)
	if err != nil || selector.Empty() {
		return false, err
	}
	ns := &corev1.Namespace{}
	if err := c.Reader.Get(ctx, client.ObjectKey{Name: namespace}, ns); err != nil {
		return false, err
	}
	return selector.Matches(labels.Set(ns.Labels)), nil
}
