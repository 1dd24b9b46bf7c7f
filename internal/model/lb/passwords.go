package lb

import (
	"crypto/sha256"
	"encoding/binary"
	"regexp"
	"strconv"
	"strings"
)

// supportedHash bounds the time of one check: bcrypt has a cost of at most 14, and SHA-crypt has fewer
// than a million rounds. Text without a prefix counts only as a DES hash, never as a password, because
// files also use it to lock accounts.
var supportedHash = regexp.MustCompile(`^(?:` +
	`\$2[aby]\$(?:0[4-9]|1[0-4])\$[./\w]{53}|` +
	`\$(?:1|apr1)\$[^$]{0,8}\$[./\w]{22}|` +
	`\$[56]\$(?:rounds=\d{1,6}\$)?[^$=]{0,16}\$[./\w]{43,86}|` +
	`[./0-9A-Za-z]{13}|` +
	`\{(?:SHA|SSHA|PLAIN)\}.+)$`)

// maxHashBytes bounds the formats without a fixed length. A proxy reads the hash for every request.
const maxHashBytes = 512

// Passwords is a password file. Never log it.
type Passwords struct {
	// Text is the file, as htpasswd writes it.
	Text string
	// Version is comparable with those in Route.PasswordVersions. It is empty if the file's author sets none.
	Version string
	// Hashes holds the hash of each user. It omits those with an unsupported format or cost.
	Hashes map[string]string

	// decoys lists the hashes, and the secret key selects one for an unknown user.
	decoys []string
	key    [sha256.Size]byte
}

// IsOlderThan reports whether a Route that expects the given version needs a later update of the file. Versions
// are normally resource versions, which are ordered. Other texts must be equal. An empty one matches all.
//
// A version can end with "@" and its cluster. Versions from different clusters match, because a Route can stay with
// the previous cluster after the new one has written the file.
func (p *Passwords) IsOlderThan(expected string) bool {
	if p.Version == "" || expected == "" {
		return false
	}
	haveNumber, haveCluster, _ := strings.Cut(p.Version, "@")
	wantNumber, wantCluster, _ := strings.Cut(expected, "@")
	if haveCluster != wantCluster {
		return false
	}

	have, haveErr := strconv.ParseUint(haveNumber, 10, 64)
	want, wantErr := strconv.ParseUint(wantNumber, 10, 64)
	if haveErr != nil || wantErr != nil {
		return p.Version != expected
	}
	return have < want
}

// HashFor returns the hash of a user. An unknown name gets that of some user, always the same, so that the
// time for a check does not reveal who exists, even if the hashes differ in cost. It is empty without users.
func (p *Passwords) HashFor(user string) (hash string, exists bool) {
	if len(p.decoys) == 0 {
		return "", false
	}
	digest := sha256.Sum256([]byte(string(p.key[:]) + user))
	decoy := p.decoys[binary.BigEndian.Uint32(digest[:])%uint32(len(p.decoys))]

	if own, ok := p.Hashes[user]; ok {
		return own, true
	}
	return decoy, false
}

// ParsePasswords reads lines of the form USER:HASH or USER:HASH:COMMENT. The first line of a user counts.
func ParsePasswords(text string) *Passwords {
	p := &Passwords{Text: text, Hashes: map[string]string{}, key: sha256.Sum256([]byte(text))}
	seen := map[string]bool{}
	for line := range strings.Lines(text) {
		user, rest, _ := strings.Cut(strings.TrimRight(line, "\r\n"), ":")
		hash, _, _ := strings.Cut(rest, ":")
		fits := len(user) <= MaxUserBytes && len(hash) <= maxHashBytes
		if !seen[user] && !strings.HasPrefix(user, "#") && fits && supportedHash.MatchString(hash) {
			p.Hashes[user] = hash
			p.decoys = append(p.decoys, hash)
		}
		seen[user] = true
	}
	return p
}
