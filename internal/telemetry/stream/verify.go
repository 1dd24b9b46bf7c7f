package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/credential"
	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	authenticationclient "k8s.io/client-go/kubernetes/typed/authentication/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
)

const policyCheckInterval = 10 * time.Second

// verifier checks the tokens of an Endpoint's clients with the API server.
type verifier struct {
	endpoint Endpoint
	core     corev1client.CoreV1Interface
	reviews  authenticationclient.TokenReviewInterface

	mu            sync.Mutex
	policyChecked time.Time
}

func newVerifier(cfg *rest.Config, endpoint Endpoint) (*verifier, error) {
	core, coreErr := corev1client.NewForConfig(cfg)
	authentication, authenticationErr := authenticationclient.NewForConfig(cfg)
	if err := errors.Join(coreErr, authenticationErr); err != nil {
		return nil, err
	}
	return &verifier{endpoint: endpoint, core: core, reviews: authentication.TokenReviews()}, nil
}

// verify authorizes a stream of traffic data, whose audience names the data. An admission policy lets a client
// create a token for that audience only if it may read the data. So verify checks only that the token is valid
// for the audience, and that the API server enforces the policy.
func (v *verifier) verify(ctx context.Context, token, audience string) error {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	invalid := Refuse("the token is not valid for this request")

	// The policy allows no other lifetime, so such a token needs no review.
	claims := credential.Parse(token)
	if claims.Expires.Sub(claims.Issued) != tokenLifetime {
		return invalid
	}

	review := &authenticationv1.TokenReview{Spec: authenticationv1.TokenReviewSpec{Token: token, Audiences: []string{audience}}}
	review, err := v.reviews.Create(ctx, review, metav1.CreateOptions{})
	if err != nil {
		return fmt.Errorf("verifying the token: %w", err)
	}
	account := "system:serviceaccount:" + v1alpha1.SystemNamespace + ":" + string(v.endpoint)
	if !review.Status.Authenticated || review.Status.User.Username != account || !slices.Contains(review.Status.Audiences, audience) {
		return invalid
	}
	return v.checkPolicy(ctx)
}

// checkPolicy returns an error unless the API server enforces the admission policy. Without it,
// everyone can get a token for any data.
func (v *verifier) checkPolicy(ctx context.Context) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if time.Since(v.policyChecked) < policyCheckInterval {
		return nil
	}

	_, err := createToken(ctx, v.core, v.endpoint, audienceOf("malformed"))
	if err == nil {
		return fmt.Errorf("traffic data is disabled because ValidatingAdmissionPolicy %s is not in effect; reinstall it and its binding", v.endpoint)
	}
	if !apierrors.IsInvalid(err) {
		return err
	}
	v.policyChecked = time.Now()
	return nil
}
