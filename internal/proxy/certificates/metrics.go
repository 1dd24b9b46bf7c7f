package certificates

import (
	"cmp"

	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus"
)

// ExpiryMetrics publishes the dates of the certificates in use. Only one Source may use it.
type ExpiryMetrics struct {
	expiry, deadline *prometheus.GaugeVec
	published        map[lb.CertificateID]published
}

// published is what the metrics say about one certificate.
type published struct {
	secret string
	expiry lb.Expiry
}

// NewExpiryMetrics registers and returns the metrics for Options.Expiry.
func NewExpiryMetrics(r prometheus.Registerer) *ExpiryMetrics {
	gauge := func(name, help string) *prometheus.GaugeVec {
		g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, []string{"tenant", "name", "secret"})
		r.MustRegister(g)
		return g
	}
	return &ExpiryMetrics{
		expiry: gauge("fairlead_proxy_certificate_expiration_timestamp_seconds",
			"When a TLS certificate expires, in seconds since the Unix epoch. The hub's default certificate has no tenant."),
		deadline: gauge("fairlead_proxy_certificate_renewal_deadline_timestamp_seconds",
			"When a TLS certificate has 14 days or a sixth of its lifetime left, whichever is later, in seconds since the Unix epoch."),
		published: map[lb.CertificateID]published{},
	}
}

// set publishes the dates of a certificate. An empty secret keeps the previous one.
func (m *ExpiryMetrics) set(id lb.CertificateID, secret string, expiry lb.Expiry) {
	previous := m.published[id]
	next := published{secret: cmp.Or(secret, previous.secret), expiry: expiry}
	if next == previous {
		return
	}
	if next.secret != previous.secret {
		m.remove(id)
	}

	m.published[id] = next
	m.expiry.WithLabelValues(string(id.Tenant), id.Name, next.secret).Set(float64(expiry.NotAfter.Unix()))
	m.deadline.WithLabelValues(string(id.Tenant), id.Name, next.secret).Set(float64(expiry.RenewalDeadline.Unix()))
}

func (m *ExpiryMetrics) remove(id lb.CertificateID) {
	secret := m.published[id].secret
	m.expiry.DeleteLabelValues(string(id.Tenant), id.Name, secret)
	m.deadline.DeleteLabelValues(string(id.Tenant), id.Name, secret)
	delete(m.published, id)
}
