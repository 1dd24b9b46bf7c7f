package access

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// bcryptHash is for the password "secret", like the other hashes in this file.
const bcryptHash = "$2y$05$Od8xGSJ73gfvDXdis4ZGrO.Oxb5blR2EfxtVFJin371lMlETRGNdi"

func TestHashFormats(t *testing.T) {
	for source, hash := range map[string]string{
		"htpasswd -B":          bcryptHash,
		"htpasswd -m":          "$apr1$f1RrFSAX$idTU8Omx0IdEzkw8aLSDV1",
		"htpasswd -s":          "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=",
		"htpasswd -2":          "$5$NEo7Dy933nuZJU0Z$evlrNduN.9v.UMTXy20xjiaQyaQBYqpQR31u3xn9iK2",
		"htpasswd -5":          "$6$SRkkAekGvXmGpeWv$iuI/kMzun9oVrL4tl.sndYCiE1ykCg8NdjnGU3PciG4Xp.M4cA3AqmIriNZJZ9ubRRNzykBweDvdBKse/s7xF0",
		"htpasswd -5 -r":       "$6$rounds=1000$Gp4J6MmFacCRimBt$.rWps6c8bBzoDnwqfDbuRfwEVd7nX4Gp6e1QjtA9UaMO0iqAJE6Ow5yQ/SM6UJcyUFCKuLws1UtxxjVRCH11u1",
		"htpasswd -d":          "2K1JzPzXORdRA",
		"openssl passwd -1":    "$1$N2JHG.aP$ZJ6DPs5U5n73phmkLD1291",
		"openssl passwd -apr1": "$apr1$ynoAubnx$.KPym6CADIdIEdnzQTpB0.",
		"openssl passwd -5":    "$5$w2V29wxntbbA8Osa$0DBIIP6swLbiChML9CEY4ThhILbx6aEtnOLqhsECAw4",
		"openssl passwd -6":    "$6$9rXroFgJ0oFcQpp/$iOVyFik4cwOkyhdaF8fJhXMrhVs8soD3fDjcuDVYHI/K9MdmbAC7PgL4.08FMi8hNu1G.n5n/eHcBGlOICe3b/",
		"rounds, short salt":   "$5$rounds=1000$ab$bw4PhTdETPYycBP1S/MfHGVqzf4cldTXkxqJJ2X8w.3",
		"crypt(3), bcrypt":     "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW",
		"crypt(3), DES":        "abNANd1rDfiNc",
		"salted SHA-1":         "{SSHA}gVK8WC9YyFT1gMsQHTGCgT3sSv5zYWx0",
		"plain":                "{PLAIN}secret",
	} {
		t.Run(source, func(t *testing.T) {
			f := newFixture(t)
			policy := f.passwords(blue, "# users\nann:"+hash+":a comment\r\n")

			allowed := f.decide(policy, login("ann", "secret"))
			f.equal("correct password", allowed.Status, 0)
			f.equal("user", allowed.User, "ann")
			for _, password := range []string{"", "Secret", "secret1", hash} {
				f.equal("password "+password, f.decide(policy, login("ann", password)).Status, http.StatusUnauthorized)
			}
			f.equal("other user", f.decide(policy, login("bob", "secret")).Status, http.StatusUnauthorized)
		})
	}
}

func TestDESReadsEightBytes(t *testing.T) {
	for password, want := range map[string]string{"longpassword": "./x0kTlw5iEAs", "longpass": "./x0kTlw5iEAs", "": "zZO7u0HfQST3A"} {
		if got := desCrypt(password, want[:2]); got != want {
			t.Errorf("%q: got %s, want %s", password, got, want)
		}
	}
}

func TestUnsupportedHashLetsNobodyIn(t *testing.T) {
	for name, hash := range map[string]string{
		"bcrypt cost":    strings.Replace(bcryptHash, "$05$", "$15$", 1),
		"rounds":         "$5$rounds=1000000$ab$bw4PhTdETPYycBP1S/MfHGVqzf4cldTXkxqJJ2X8w.3",
		"htpasswd -p":    "secret",
		"locked account": "!" + bcryptHash,
		"empty":          "",
		"too long":       "{SSHA}" + strings.Repeat("AAAA", 1000),
	} {
		if hashes := lb.ParsePasswords("ann:" + hash).Hashes; len(hashes) > 0 {
			t.Errorf("%s: got %v, want no users", name, hashes)
		}
	}
}

func TestPasswordFileBelongsToItsTenant(t *testing.T) {
	f := newFixture(t)
	policy := f.passwords(blue, "ann:{PLAIN}secret")
	policy.Tenant = green
	f.equal("status", f.decide(policy, login("ann", "secret")).Status, http.StatusServiceUnavailable)
}

func TestChangedPasswordIsNotRemembered(t *testing.T) {
	f := newFixture(t)
	f.equal("before", f.decide(f.passwords(blue, "ann:"+bcryptHash), login("ann", "secret")).Status, 0)
	f.equal("after", f.decide(f.passwords(blue, "ann:{PLAIN}new"), login("ann", "secret")).Status, http.StatusUnauthorized)
}

func TestHashingIsCharged(t *testing.T) {
	f := newFixture(t)
	passwords := &f.checker.tenant(blue).passwords
	start := time.Now()
	passwords.notBefore = start

	f.decide(f.passwords(blue, "ann:"+bcryptHash), login("ann", "wrong"))
	f.equal("the next hash has to wait", passwords.notBefore.After(start), true)
}

func TestExhaustedBudgetAffectsOnlyNewPasswordsOfItsTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		const users = "ann:" + bcryptHash + "\nbob:{PLAIN}secret"
		own, other := f.passwords(blue, users), f.passwords(green, users)
		f.equal("first request", f.decide(own, login("ann", "secret")).Status, 0)

		f.checker.tenant(blue).passwords.notBefore = time.Now().Add(time.Minute)
		f.equal("remembered password", f.decide(own, login("ann", "secret")).Status, 0)
		f.equal("new password", f.decide(own, login("bob", "secret")).Status, http.StatusServiceUnavailable)
		f.equal("other tenant", f.decide(other, login("bob", "secret")).Status, 0)

		time.Sleep(time.Minute) // fake clock
		f.equal("later", f.decide(own, login("bob", "secret")).Status, 0)
	})
}

func TestMalformedHashMatchesNoPassword(t *testing.T) {
	for _, hash := range []string{"{SHA}AAAA", "{SSHA}gVK8WC9YyFT1gMsQHTGCgT3sSv5zYWx0!", "*"} {
		if matchesHash(hash, "secret") {
			t.Errorf("%s matches", hash)
		}
	}
}

func TestPasswordLengthIsLimited(t *testing.T) {
	f := newFixture(t)
	for length, want := range map[int]int{maxPasswordBytes: 0, maxPasswordBytes + 1: http.StatusUnauthorized} {
		password := strings.Repeat("a", length)
		f.equal("status", f.decide(f.passwords(blue, "ann:{PLAIN}"+password), login("ann", password)).Status, want)
	}
}

func TestWrongPasswordIsNotRemembered(t *testing.T) {
	f := newFixture(t)
	policy := f.passwords(blue, "ann:{PLAIN}secret")
	for _, attempt := range []string{"first", "second"} {
		f.equal(attempt, f.decide(policy, login("ann", "wrong")).Status, http.StatusUnauthorized)
	}
}

func TestBusyCheckerAnswersOnlyTheRequestsThatNeedNoHashing(t *testing.T) {
	for name, occupy := range map[string]func(*passwordChecker){
		"full waiting room": func(p *passwordChecker) { newFixture(t).occupy(&p.waiting, maxChecks) },
		"slow hash":         func(p *passwordChecker) { p.turn <- struct{}{} },
		"no free thread": func(p *passwordChecker) {
			for range cap(p.threads) {
				p.threads <- struct{}{}
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			policy := f.passwords(blue, "ann:{PLAIN}secret\nbob:{PLAIN}other")
			f.equal(name+": first request", f.decide(policy, login("ann", "secret")).Status, 0)
			occupy(&f.checker.tenant(blue).passwords)

			f.equal(name+": remembered password", f.decide(policy, login("ann", "secret")).Status, 0)
			f.equal(name+": unknown user", f.decide(policy, login("eve", "secret")).Reason, layer7.ReasonAuthenticationBusy)
			for range 2 { // A refused request must not free what another one holds.
				f.equal(name+": new password", f.decide(policy, login("bob", "other")).Reason, layer7.ReasonAuthenticationBusy)
			}
		})
	}
}

func TestSimultaneousRequestsNeedOneHash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.checker.hashing = make(chan struct{}, 1)
		policy := f.passwords(blue, "ann:{PLAIN}secret")

		f.checker.hashing <- struct{}{}
		statuses := make(chan int)
		for range 2 {
			go func() { statuses <- f.decide(policy, login("ann", "secret")).Status }()
		}
		synctest.Wait()

		// Another tenant takes the only thread after the first request, and keeps it.
		go func() { f.checker.hashing <- struct{}{} }()
		synctest.Wait()
		<-f.checker.hashing

		f.equal("statuses", []int{<-statuses, <-statuses}, "[0 0]")
	})
}
