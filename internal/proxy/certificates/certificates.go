// Package certificates supplies a proxy's HTTP data plane with TLS certificates and password files from the
// hub. It caches them, so that the proxy can restart while the hub is unreachable. The cache is separate from
// the checkpoint, in a directory that should be on tmpfs, so that private keys never reach a disk.
//
// Start reading at Source.Run.
package certificates

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/backoff"
	corev1 "k8s.io/api/core/v1"
)

// pollInterval is the time between checks of whether the hub can be trusted again.
const pollInterval = time.Second

// pauseFactor is the ratio of the pause after a pass to its duration.
const pauseFactor = 10

// Options configures a Source.
type Options struct {
	// Name is the name of the proxy. Dir is the directory of the cache, or "" for none.
	Name, Dir string
	Hub       *watch.Client
	// Set receives all certificates after each change.
	Set func(map[lb.CertificateID]*layer7.Certificate)
	// SetInvalidDefaults receives the cause for each default certificate whose Secret is invalid, after each change.
	// No agent checks these Secrets, so only the proxies can report them.
	SetInvalidDefaults func(map[lb.CertificateID]string)
	// SetPasswords receives all password files after each change.
	SetPasswords func(map[lb.CertificateID]*lb.Passwords)
	Logger       *slog.Logger
	Expiry       *ExpiryMetrics
}

// pair is a certificate as it is read from the hub and cached.
type pair struct {
	ID         lb.CertificateID
	Chain, Key []byte
	// Secret is the NAMESPACE/NAME of the source, in the cluster that has it. The cache omits it.
	Secret string `json:"-"`
	// Passwords is set instead of Chain and Key for a password file.
	Passwords string `json:",omitempty"`
	// PasswordsVersion is that of lb.Passwords.
	PasswordsVersion string `json:",omitempty"`
}

// Source follows the hub's certificates.
type Source struct {
	o         Options
	tenants   *watch.CertificateMirror
	defaults  *watch.Mirror
	changed   chan struct{}
	current   map[lb.CertificateID]*layer7.Certificate
	passwords map[lb.CertificateID]*lb.Passwords
	// invalidDefaults is what Options.SetInvalidDefaults received last.
	invalidDefaults map[lb.CertificateID]string
}

// New returns a Source and passes the cached certificates to Options.Set. Call it before the hub
// client starts watching.
func New(o Options) *Source {
	s := &Source{o: o, changed: make(chan struct{}, 1)}
	s.tenants = o.Hub.MirrorCertificates(s.changed)
	s.defaults = o.Hub.MirrorSecret(v1alpha1.DefaultCertificateSecret, s.changed)
	if o.Dir != "" {
		var pairs []pair
		b, err := os.ReadFile(CacheFile(o.Dir, o.Name))
		if err == nil {
			err = json.Unmarshal(b, &pairs)
		}
		if err == nil {
			s.update(pairs, true)
		} else if !errors.Is(err, fs.ErrNotExist) {
			o.Logger.Warn("ignoring the unreadable certificate cache", "file", CacheFile(o.Dir, o.Name)) // The error could quote a key.
		}
	}
	return s
}

// CacheFile returns the path of a proxy's cache.
func CacheFile(dir, name string) string { return filepath.Join(dir, name+".certificates") }

// Run follows the hub until ctx is done. While hubTrusted reports false, it accepts only new and
// renewed certificates, because a restored hub may lack some or have old ones.
func (s *Source) Run(ctx context.Context, hubTrusted func() bool) {
	for ctx.Err() == nil {
		start := time.Now()
		pairs, listed := s.list()
		trusted := listed && hubTrusted()
		if s.update(pairs, trusted) {
			s.save()
		}
		// A pass reads and saves all certificates, so the changes of a burst share one.
		backoff.Sleep(ctx, min(pauseFactor*time.Since(start), pollInterval))

		var retry <-chan time.Time
		if !trusted {
			retry = time.After(pollInterval)
		}
		select {
		case <-ctx.Done():
		case <-s.changed:
		case <-retry:
		}
	}
}

// list returns the certificates and password files in the hub. For a namespace that has not been listed yet,
// it returns those that the proxy already has. listed is false until the proxy knows which namespaces to
// read, and has listed the hub's default certificate.
func (s *Source) list() (pairs []pair, listed bool) {
	tenants, unlisted, listedTenants := s.tenants.List()
	defaults, listedDefaults := s.defaults.List()
	if len(unlisted) > 0 { // Keep what is cached for the namespaces that the proxy cannot read yet.
		pairs = slices.DeleteFunc(s.currentPairs(), func(p pair) bool { return !unlisted.Has(string(p.ID.Namespace())) })
	}
	for _, o := range tenants {
		switch o := o.(type) {
		case *corev1.Secret:
			pairs = append(pairs, pairOfSecret(lb.DefaultCertificateOf(lb.TenantID(o.Namespace)), o))
		case *v1alpha1.RouteCertificate:
			pairs = append(pairs, pair{
				ID:        lb.CertificateID{Tenant: lb.TenantID(o.Namespace), Name: o.Name},
				Chain:     []byte(o.Spec.Certificate),
				Key:       []byte(o.Spec.PrivateKey),
				Secret:    secretOf(o),
				Passwords: o.Spec.Passwords,

				PasswordsVersion: o.Annotations[v1alpha1.AnnotationCredentialsVersion],
			})
		}
	}
	for _, o := range defaults {
		pairs = append(pairs, pairOfSecret(lb.DefaultCertificate(), o.(*corev1.Secret)))
	}
	return pairs, listedTenants && listedDefaults
}

func pairOfSecret(id lb.CertificateID, secret *corev1.Secret) pair {
	return pair{
		ID:     id,
		Chain:  secret.Data[corev1.TLSCertKey],
		Key:    secret.Data[corev1.TLSPrivateKeyKey],
		Secret: secret.Namespace + "/" + secret.Name,
	}
}

// secretOf returns the Secret in a tenant cluster of which c is a copy, or "".
func secretOf(c *v1alpha1.RouteCertificate) string {
	origin := v1alpha1.OriginOf(c)
	if origin.Name == "" {
		return ""
	}
	return origin.Key().String()
}

// update reports whether a certificate or a password file changed.
func (s *Source) update(pairs []pair, trusted bool) bool {
	certificatesChanged := s.updateCertificates(pairs, trusted)
	passwordsChanged := s.updatePasswords(pairs, trusted)
	return certificatesChanged || passwordsChanged
}

// updateCertificates makes pairs the current certificates, and reports whether they changed. An invalid pair
// keeps its previous version. Unless trusted is true, it removes no certificate, and replaces one only with a
// more recently issued one.
func (s *Source) updateCertificates(pairs []pair, trusted bool) bool {
	next := map[lb.CertificateID]*layer7.Certificate{}
	invalidDefaults := map[lb.CertificateID]string{}
	if !trusted {
		maps.Copy(next, s.current)
	}
	for _, p := range pairs {
		if p.Passwords != "" {
			continue
		}
		c := s.current[p.ID]
		if c == nil || !bytes.Equal(c.ChainPEM, p.Chain) || !bytes.Equal(c.KeyPEM, p.Key) {
			if parsed, err := lb.ParseCertificate(p.Chain, p.Key); err != nil {
				s.o.Logger.Warn("ignoring an invalid certificate", "tenant", p.ID.Tenant, "name", p.ID.Name, "err", err)
				if p.ID.IsDefault() {
					invalidDefaults[p.ID] = fmt.Sprintf("the hub's Secret %s is invalid (%v)", p.Secret, err)
				}
			} else if trusted || c == nil || parsed.Leaf.NotBefore.After(c.Parsed.Leaf.NotBefore) {
				c = &layer7.Certificate{ChainPEM: p.Chain, KeyPEM: p.Key, Parsed: parsed}
			}
		}
		if c != nil {
			next[p.ID] = c
			s.o.Expiry.set(p.ID, p.Secret, c.Expiry())
		}
	}

	if !maps.Equal(invalidDefaults, s.invalidDefaults) {
		s.invalidDefaults = invalidDefaults
		s.o.SetInvalidDefaults(invalidDefaults)
	}
	if maps.Equal(next, s.current) {
		return false
	}
	for id := range s.current {
		if next[id] == nil {
			s.o.Expiry.remove(id)
		}
	}
	s.current = next
	s.o.Set(next)
	return true
}

// currentPairs returns the certificates and password files that the proxy now uses, in the form of the cache
// file. They are saved for a restart without the hub, and kept for namespaces that have not been listed yet.
func (s *Source) currentPairs() []pair {
	var pairs []pair
	for id, c := range s.current {
		pairs = append(pairs, pair{ID: id, Chain: c.ChainPEM, Key: c.KeyPEM})
	}
	for id, file := range s.passwords {
		pairs = append(pairs, pair{ID: id, Passwords: file.Text, PasswordsVersion: file.Version})
	}
	return pairs
}

// save writes the current certificates and password files to the cache, if there is one.
func (s *Source) save() {
	if s.o.Dir == "" {
		return
	}
	b, err := json.Marshal(s.currentPairs())
	if err = errors.Join(err, os.MkdirAll(s.o.Dir, 0o700)); err == nil {
		err = checkpoint.ReplaceFile(checkpoint.OS{}, CacheFile(s.o.Dir, s.o.Name), b, checkpoint.Buffered)
	}
	if err != nil {
		s.o.Logger.Warn("failed to cache certificates, so HTTPS will need the hub after a restart; check --runtime-dir", "err", err)
	}
}
