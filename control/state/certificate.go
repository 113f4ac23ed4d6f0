package state

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// certificates are what the managers have got for the hosts of routes. They are stored like secrets.
type certificates struct {
	hosts     map[string]*HostCertificate // which are replaced, never changed
	authority *spec.Certificate           // the cluster's CA for routes; nil: none was needed yet
	files     map[string][]byte           // the ACME accounts, by certmagic's keys
}

type certificatesSnapshot struct {
	Hosts     []*HostCertificate `json:"hosts,omitempty" level:"11"`
	Authority *spec.Certificate  `json:"authority,omitempty" level:"11"`
	Files     []ACMEFile         `json:"files,omitempty" level:"11"`
}

// HostCertificate is the certificate that the managers have got for a host, and the outcome of its last order.
type HostCertificate struct {
	Host    string  `json:"host,omitempty" level:"11"`
	Issued  *Issued `json:"issued,omitempty" level:"11"`
	Failure *Failed `json:"failure,omitempty" level:"11"` // nil: the last order succeeded
	// Renew is set if a user has asked for a new certificate.
	Renew bool `json:"renew,omitempty" level:"11"`
	// Unused is since when no route needs it, in Unix milliseconds; 0: one does, or the leader hasn't noticed.
	Unused int64 `json:"unused,omitempty" level:"11"`
}

// Issued is a certificate with its key, which are always stored together.
type Issued struct {
	Chain     []byte `json:"chain,omitempty" level:"11"`      // PEM
	Key       []byte `json:"key,omitempty" level:"11"`        // PEM
	Issuer    string `json:"issuer,omitempty" level:"11"`     // an ACME directory, or spec.IssuerCluster
	Expires   int64  `json:"expires,omitempty" level:"11"`    // Unix milliseconds
	RenewFrom int64  `json:"renew_from,omitempty" level:"11"` // Unix milliseconds
}

// Failed describes the failed orders since the last one that succeeded.
type Failed struct {
	Issuer  string `json:"issuer,omitempty" level:"11"`
	Message string `json:"message,omitempty" level:"11"` // of the last one
	Count   int    `json:"count,omitempty" level:"11"`
	Retry   int64  `json:"retry,omitempty" level:"11"`   // when to order again, in Unix milliseconds
	Limited bool   `json:"limited,omitempty" level:"11"` // the CA has asked to wait until then
}

// ACMEFile is one item of certmagic's storage.
type ACMEFile struct {
	Key   string `json:"key,omitempty" level:"11"`
	Value []byte `json:"value,omitempty" level:"11"` // empty: it is deleted
}

// ChangeCertificates stores what the leader has got for routes, and what has become of its orders.
type ChangeCertificates struct {
	Changes   []CertificateChange `json:"changes,omitempty" level:"11"`
	Authority *spec.Certificate   `json:"authority,omitempty" level:"11"` // ignored if the cluster has one
	File      *ACMEFile           `json:"file,omitempty" level:"11"`
}

// CertificateChange changes one HostCertificate; one field beside Host is set.
type CertificateChange struct {
	Host    string  `json:"host,omitempty" level:"11"`
	Issued  *Issued `json:"issued,omitempty" level:"11"`
	Failure *Failed `json:"failure,omitempty" level:"11"`
	Renew   bool    `json:"renew,omitempty" level:"11"`
	// Unused and Remove are skipped if a route needs the certificate again.
	Unused int64 `json:"unused,omitempty" level:"11"`
	Remove bool  `json:"remove,omitempty" level:"11"`
}

// Host is what a host name needs for TLS, and what the managers have for it.
type Host struct {
	HostCertificate
	Secure bool   // it has a route with TLS
	Secret string // as in spec.Route
	Issuer string // as in spec.Route
}

// Managed reports whether the managers have to get the host's certificate.
func (h Host) Managed() bool { return h.Secure && h.Secret == "" }

// Host returns what is known of a host name, whose slices and pointers must not be changed.
func (s *State) Host(name string) Host {
	out := Host{HostCertificate: HostCertificate{Host: name}}
	if c := s.certificates.hosts[name]; c != nil {
		out.HostCertificate = *c
	}
	if h := s.routing.hosts[name]; h != nil {
		out.Secure, out.Secret, out.Issuer = h.secure > 0, h.source.Secret, h.source.Issuer
	}
	return out
}

// RouteAuthority returns the cluster's CA for routes with its key, or nil if it has none yet.
func (s *State) RouteAuthority() *spec.Certificate { return s.certificates.authority }

// ACMEFiles returns certmagic's storage, whose values must not be changed.
func (s *State) ACMEFiles() map[string][]byte { return maps.Clone(s.certificates.files) }

func (s *State) changeCertificates(c *ChangeCertificates) Result {
	s.certificates.authority = cmp.Or(s.certificates.authority, c.Authority)
	if f := c.File; f != nil {
		if s.certificates.files[f.Key] = f.Value; len(f.Value) == 0 {
			delete(s.certificates.files, f.Key)
		}
	}
	for _, change := range c.Changes {
		s.changeCertificate(change)
	}
	return Result{}
}

func (s *State) changeCertificate(c CertificateChange) {
	h := s.Host(c.Host)
	switch {
	case c.Issued != nil:
		action := "issue"
		if h.Issued != nil {
			action = "renew"
		}
		h.Issued, h.Failure, h.Renew = c.Issued, nil, false
		s.event("certificate", action, c.Host, c.Host, "issuer", c.Issued.Issuer, "expires", instant(c.Issued.Expires))
	case c.Failure != nil:
		h.Failure = c.Failure
		s.event("certificate", "fail", c.Host, c.Host, "issuer", c.Failure.Issuer, "message", c.Failure.Message,
			"attempts", strconv.Itoa(c.Failure.Count), "retry", instant(c.Failure.Retry))
	case c.Renew:
		h.Renew, h.Failure = true, h.Failure.binding()
	case h.Managed():
		return
	case c.Remove:
		if h.Issued != nil {
			s.event("certificate", "remove", c.Host, c.Host)
		}
		h.HostCertificate = HostCertificate{Host: c.Host}
	default:
		h.Unused = c.Unused
	}
	s.putCertificate(h.HostCertificate)
	s.hostChanged(c.Host)
}

// binding returns a failure if the CA has asked to wait. Users may end the wait after any other failure.
func (f *Failed) binding() *Failed {
	if f == nil || !f.Limited {
		return nil
	}
	return f
}

// resume has a host's certificate ordered without delay, because a user has changed its routes or its issuer.
func (s *State) resume(h Host) {
	if h.Managed() {
		h.Unused, h.Failure = 0, h.Failure.binding()
		s.putCertificate(h.HostCertificate)
	}
}

func (s *State) putCertificate(c HostCertificate) {
	if s.certificates.hosts[c.Host] = &c; c.Issued == nil && c.Failure == nil {
		delete(s.certificates.hosts, c.Host)
	}
}

func instant(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func (c certificates) snapshot() certificatesSnapshot {
	out := certificatesSnapshot{Authority: c.authority}
	for _, name := range slices.Sorted(maps.Keys(c.hosts)) {
		out.Hosts = append(out.Hosts, c.hosts[name])
	}
	for _, key := range slices.Sorted(maps.Keys(c.files)) {
		out.Files = append(out.Files, ACMEFile{key, c.files[key]})
	}
	return out
}

func (in certificatesSnapshot) restore() certificates {
	out := certificates{hosts: map[string]*HostCertificate{}, authority: in.Authority, files: map[string][]byte{}}
	for _, c := range in.Hosts {
		if c != nil {
			out.hosts[c.Host] = c
		}
	}
	for _, f := range in.Files {
		out.files[f.Key] = f.Value
	}
	return out
}
