package credential

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	corev1apply "k8s.io/client-go/applyconfigurations/core/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
)

// SecretName is the Secret in a tenant cluster's system namespace that holds the agent's renewed
// token. It is separate from the kubeconfig's Secret, which Helm or a GitOps tool may own.
const SecretName = "fairlead-hub-token"

// Secret stores an agent's token.
type Secret struct{ Client corev1client.SecretsGetter }

// Load implements Store.
func (s Secret) Load(ctx context.Context) (string, error) { return s.read(ctx, "token") }

// read returns "" if the Secret or the key does not exist.
func (s Secret) read(ctx context.Context, key string) (string, error) {
	secret, err := s.Client.Secrets(v1alpha1.SystemNamespace).Get(ctx, SecretName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	return string(secret.Data[key]), nil
}

// Save implements Store.
func (s Secret) Save(ctx context.Context, token string) error {
	return s.write(ctx, "fairlead-agent", "token", token)
}

// LoadTrust implements Store.
func (s Secret) LoadTrust(ctx context.Context) (string, error) { return s.read(ctx, "trust") }

// SaveTrust implements Store.
func (s Secret) SaveTrust(ctx context.Context, text string) error {
	return s.write(ctx, "fairlead-agent-trust", "trust", text)
}

// write needs a field manager for each key, because applying removes the manager's other keys.
func (s Secret) write(ctx context.Context, manager, key, value string) error {
	secret := corev1apply.Secret(SecretName, v1alpha1.SystemNamespace).WithData(map[string][]byte{key: []byte(value)})
	_, err := s.Client.Secrets(v1alpha1.SystemNamespace).Apply(ctx, secret, metav1.ApplyOptions{FieldManager: manager, Force: true})
	return err
}

// Nonce implements Store.
// The first replica of the agent generates the value that claims the join token, and all others read it from the
// Secret.
func (s Secret) Nonce(ctx context.Context, account types.UID) (string, error) {
	key := "nonce-" + string(account)
	nonce, err := s.read(ctx, key)
	if err != nil || nonce != "" {
		return nonce, err
	}

	// With a unique field manager, only the first of several replicas can set the key.
	nonce = newNonce()
	secret := corev1apply.Secret(SecretName, v1alpha1.SystemNamespace).WithData(map[string][]byte{key: []byte(nonce)})
	options := metav1.ApplyOptions{FieldManager: "fairlead-join-" + rand.Text()}
	_, err = s.Client.Secrets(v1alpha1.SystemNamespace).Apply(ctx, secret, options)
	if apierrors.IsConflict(err) {
		return s.read(ctx, key)
	}
	return nonce, err
}

// File is the path of a file that stores a proxy's token.
type File string

// Load implements Store.
func (f File) Load(context.Context) (string, error) {
	text, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(text), err
}

// Save implements Store. It replaces the file atomically, and only the owner can read the result.
func (f File) Save(_ context.Context, text string) error {
	dir := filepath.Dir(string(f))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	temporary, err := os.CreateTemp(dir, ".token")
	if err != nil {
		return err
	}
	defer os.Remove(temporary.Name())
	_, err = temporary.WriteString(text)
	if err := errors.Join(err, temporary.Sync(), temporary.Close()); err != nil {
		return err
	}
	return os.Rename(temporary.Name(), string(f))
}

// trustFile returns the file next to f that holds the hub's CAs.
func (f File) trustFile() File { return f + ".trust" }

// LoadTrust implements Store.
func (f File) LoadTrust(ctx context.Context) (string, error) { return f.trustFile().Load(ctx) }

// SaveTrust implements Store.
func (f File) SaveTrust(ctx context.Context, text string) error { return f.trustFile().Save(ctx, text) }

// nonceFile returns the file next to f that holds the nonce for the latest join token.
func (f File) nonceFile() File { return f + ".nonce" }

// Nonce implements Store, for one process at a time.
// It saves the value that claims the join token before returning it, so that a restarted proxy can repeat the
// exchange. A new join account gets a new value.
func (f File) Nonce(ctx context.Context, account types.UID) (string, error) {
	text, err := f.nonceFile().Load(ctx)
	if err != nil {
		return "", err
	}
	prefix := string(account) + " "
	if nonce, ok := strings.CutPrefix(text, prefix); ok {
		return nonce, nil
	}

	nonce := newNonce()
	return nonce, f.nonceFile().Save(ctx, prefix+nonce)
}
