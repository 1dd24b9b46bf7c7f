package certificates

import (
	"maps"

	"fairlead.dev/fairlead/internal/model/lb"
)

// updatePasswords makes the password files in pairs the current ones, and reports whether they changed.
// Unless trusted is true, it only adds files, because a restored hub may have passwords that were revoked
// since.
func (s *Source) updatePasswords(pairs []pair, trusted bool) bool {
	next := map[lb.CertificateID]*lb.Passwords{}
	if !trusted {
		maps.Copy(next, s.passwords)
	}
	for _, p := range pairs {
		if p.Passwords == "" {
			continue
		}
		file := s.passwords[p.ID]
		if file == nil || trusted && (file.Text != p.Passwords || file.Version != p.PasswordsVersion) {
			file = lb.ParsePasswords(p.Passwords)
			file.Version = p.PasswordsVersion
		}
		next[p.ID] = file
	}

	if maps.Equal(next, s.passwords) {
		return false
	}
	s.passwords = next
	s.o.SetPasswords(next)
	return true
}
