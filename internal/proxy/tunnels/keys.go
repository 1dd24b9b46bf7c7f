package tunnels

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/tunnel"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// maxKeyNotice is how long the hub shows the next key before the proxy uses it, unless keys are short-lived.
const maxKeyNotice = time.Hour

// KeyFile returns the path of a proxy's private keys. Only the proxy's user can read it.
func KeyFile(dir, name string) string { return filepath.Join(dir, name+".tunnel") }

// privateKeys is the content of the KeyFile.
type privateKeys struct {
	Current, Next tunnel.Key
	// Since is when Current came into use.
	Since time.Time
}

// keyStore creates and rotates keys. It saves each key before anyone learns of it.
type keyStore struct {
	// file is empty if the keys end with the process.
	file     string
	lifetime time.Duration
	private  privateKeys
	// public is nil until there are keys. It is replaced, never modified.
	public *v1alpha1.TunnelKeys
	// publishedSince is when the hub began to show the next key, or zero.
	publishedSince time.Time
}

// load reads the keys of the previous process. A missing file is not an error.
func (s *keyStore) load() error {
	content, err := os.ReadFile(s.file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	var keys privateKeys
	if json.Unmarshal(content, &keys) != nil || keys.Current == (tunnel.Key{}) || keys.Next == (tunnel.Key{}) {
		return fmt.Errorf("%s is damaged", s.file)
	}
	s.set(keys)
	return nil
}

func (s *keyStore) set(keys privateKeys) {
	s.private = keys
	s.public = &v1alpha1.TunnelKeys{Current: keys.Current.PublicKey().String(), Next: keys.Next.PublicKey().String()}
	s.publishedSince = time.Time{}
}

// update creates the first keys, or switches to the next key once the current one has expired. publishedNext
// is the next key as the hub shows it. The switch waits until the hub has shown that key for a while, so that
// the connectors know it in advance.
func (s *keyStore) update(publishedNext string) error {
	switch {
	case s.public == nil:
		first, err := wgtypes.GeneratePrivateKey()
		if err != nil {
			return err
		}
		return s.switchTo(first)
	case publishedNext != s.public.Next:
		s.publishedSince = time.Time{}
	case s.publishedSince.IsZero():
		s.publishedSince = time.Now()
	case s.isExpired() && time.Since(s.publishedSince) >= min(maxKeyNotice, s.lifetime/2):
		return s.switchTo(s.private.Next)
	}
	return nil
}

func (s *keyStore) isExpired() bool {
	return s.lifetime > 0 && time.Since(s.private.Since) >= s.lifetime
}

// switchTo makes current the proxy's WireGuard key, and generates the next one, which the hub shows in advance
// so that connectors know it before the next rotation. If it cannot save the keys, nothing changes.
func (s *keyStore) switchTo(current tunnel.Key) error {
	next, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		return err
	}
	keys := privateKeys{Current: current, Next: next, Since: time.Now()}

	if s.file != "" {
		content, err := json.Marshal(keys)
		if err != nil {
			return err
		}
		if err := checkpoint.ReplaceFile(checkpoint.OS{}, s.file, content, checkpoint.Synced); err != nil {
			return fmt.Errorf("cannot save the tunnel keys; make --state-dir writable or free disk space: %w", err)
		}
	}
	s.set(keys)
	return nil
}
