package access

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/GehirnInc/crypt"
	"github.com/GehirnInc/crypt/apr1_crypt"
	"github.com/GehirnInc/crypt/md5_crypt"
	"github.com/GehirnInc/crypt/sha256_crypt"
	"github.com/GehirnInc/crypt/sha512_crypt"
	"golang.org/x/crypto/bcrypt"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// maxPasswordBytes bounds the time of the hashes that read the password in each round.
	maxPasswordBytes = 256
	// maxRemembered is the number of correct passwords for which a tenant needs no hashing.
	maxRemembered = 4096
)

var errHashingBudget = errors.New("too many passwords are waiting to be checked")

// hashingThreads leaves at least half of the processors to the proxy's other work.
func hashingThreads() int { return max(runtime.GOMAXPROCS(0)/2, 1) }

// checkPassword checks the request's HTTP Basic credentials against the rule's password file. Missing or wrong
// credentials get status 401. The status is 503 if the file is missing or too many checks are waiting.
func (c *check) checkPassword(ctx context.Context) Decision {
	basic := c.policy.Basic
	file := c.config.Passwords[lb.CertificateID{Tenant: c.policy.Tenant, Name: basic.Credentials}]
	if file == nil {
		denial := c.fail(http.StatusServiceUnavailable, errors.New("the password file is missing"))
		denial.Reason = layer7.ReasonNoPasswordFile
		return denial
	}

	challenge := Decision{
		Status:         http.StatusUnauthorized,
		Reason:         layer7.ReasonWrongPassword,
		ResponseHeader: http.Header{"Www-Authenticate": {`Basic realm="` + basic.Realm + `"`}},
	}
	user, password, ok := (&http.Request{Header: c.Header}).BasicAuth()
	if !ok {
		challenge.Reason = layer7.ReasonNoPassword
		return challenge
	}
	hash, exists := file.HashFor(user)
	if hash == "" || len(password) > maxPasswordBytes {
		return challenge
	}

	correct, err := c.tenant.passwords.verify(ctx, attempt{hash: hash, password: password, userExists: exists}, c.Size)
	if err != nil {
		return c.fail(http.StatusServiceUnavailable, err)
	}
	if !correct {
		return challenge
	}
	c.user = user
	return Decision{}
}

// passwordChecker computes the hashes of one tenant, one at a time.
type passwordChecker struct {
	// correct holds a digest of the correct password for each hash.
	correct boundedCache[string, [sha256.Size]byte]
	waiting waitingRoom
	timeBudget
	// All tenants share threads.
	threads chan struct{}
}

// attempt is a password to verify. That of an unknown user takes the same steps as a wrong one.
type attempt struct {
	hash, password string
	userExists     bool
}

// verify reports whether a password matches its hash. Hashes such as bcrypt are slow on purpose, so it remembers
// correct passwords, and makes other attempts wait for the tenant's share of processor time. An error means that the
// attempt could not wait any longer.
func (p *passwordChecker) verify(ctx context.Context, a attempt, requestSize int) (bool, error) {
	hash, password := a.hash, a.password
	digest := sha256.Sum256([]byte(hash + password))
	remembered := func() bool {
		known, ok := p.correct.get(hash)
		return ok && subtle.ConstantTimeCompare(known[:], digest[:]) == 1 && a.userExists
	}
	if remembered() {
		return true, nil
	}

	ctx, leave, err := p.waiting.enter(ctx, requestSize)
	if err != nil {
		return false, err
	}
	defer leave()

	ctx, cancel := context.WithTimeout(ctx, maxBudgetWait)
	defer cancel()
	release, ok := p.takeTurn(ctx)
	if !ok {
		return false, errHashingBudget
	}
	defer release()

	// Browsers send several requests at once.
	if remembered() {
		return true, nil
	}
	matches, err := p.hashWithinBudget(ctx, hash, password)
	correct := matches && a.userExists
	if correct {
		p.correct.put(strings.Clone(hash), digest, maxRemembered) // The original would keep its whole file in memory.
	}
	return correct, err
}

func (p *passwordChecker) hashWithinBudget(ctx context.Context, hash, password string) (bool, error) {
	if !p.wait(ctx) || !acquire(ctx, p.threads) {
		return false, errHashingBudget
	}
	defer func() { <-p.threads }()

	defer p.charge(time.Now())
	return matchesHash(hash, password), nil
}

// matchesHash reports whether password matches a hash from an htpasswd file. lb.ParsePasswords must have accepted the
// hash.
func matchesHash(hash, password string) bool {
	if plain, ok := strings.CutPrefix(hash, "{PLAIN}"); ok {
		return subtle.ConstantTimeCompare([]byte(plain), []byte(password)) == 1
	}

	switch {
	case strings.HasPrefix(hash, "{SHA}"), strings.HasPrefix(hash, "{SSHA}"):
		return matchesSHA1(hash, password)
	case strings.HasPrefix(hash, "$2"):
		return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil
	case strings.HasPrefix(hash, apr1_crypt.MagicPrefix):
		return matchesCrypt(apr1_crypt.New(), hash, password)
	case strings.HasPrefix(hash, md5_crypt.MagicPrefix):
		return matchesCrypt(md5_crypt.New(), hash, password)
	case strings.HasPrefix(hash, sha256_crypt.MagicPrefix):
		return matchesCrypt(sha256_crypt.New(), hash, password)
	case strings.HasPrefix(hash, sha512_crypt.MagicPrefix):
		return matchesCrypt(sha512_crypt.New(), hash, password)
	case len(hash) == desHashLength:
		return subtle.ConstantTimeCompare([]byte(desCrypt(password, hash[:2])), []byte(hash)) == 1
	}
	return false
}

// matchesSHA1 checks a digest that is followed by its salt, if it has one.
func matchesSHA1(hash, password string) bool {
	_, encoded, _ := strings.Cut(hash, "}")
	decoded, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(decoded) < sha1.Size {
		return false
	}
	digest := sha1.Sum(append([]byte(password), decoded[sha1.Size:]...))
	return subtle.ConstantTimeCompare(digest[:], decoded[:sha1.Size]) == 1
}

// matchesCrypt avoids Crypter.Verify, which misreads a short salt after a number of rounds.
func matchesCrypt(crypter crypt.Crypter, hash, password string) bool {
	settings := hash[:strings.LastIndexByte(hash, '$')]
	computed, err := crypter.Generate([]byte(password), []byte(settings))
	return err == nil && subtle.ConstantTimeCompare([]byte(computed), []byte(hash)) == 1
}
