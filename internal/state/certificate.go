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
	env       certificatesEnv
	hosts     map[string]*HostCertificate // which are replaced, never changed
	authority *spec.Certificate           // the cluster's CA for routes; nil: none was needed yet
	files     map[string][]byte           // the ACME accounts
}

// certificatesEnv is all that the certificates use of the rest of the state.
type certificatesEnv interface {
	partEnv
	Host(name string) Host
	hostChanged(name string)
}

func newCertificates(env certificatesEnv) certificates {
	return certificates{env: env, hosts: map[string]*HostCertificate{}, files: map[string][]byte{}}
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
	Unused int64  `json:"unused,omitempty" level:"11"`
	Order  *Order `json:"order,omitempty" level:"17"` // nil: none is open
}

// Order is an order that the CA may have issued a certificate for. A leader finishes it instead of making another.
type Order struct {
	Issuer string `json:"issuer,omitempty" level:"17"`
	URL    string `json:"url,omitempty" level:"17"`    // empty in a change: the order is given up
	Key    []byte `json:"key,omitempty" level:"17"`    // PEM
	Placed int64  `json:"placed,omitempty" level:"17"` // Unix milliseconds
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
	Outages int    `json:"outages,omitempty" level:"17"` // those of Count that the CA doesn't hold against the host
	Retry   int64  `json:"retry,omitempty" level:"11"`   // when to order again, in Unix milliseconds
	Limited bool   `json:"limited,omitempty" level:"11"` // the CA has asked to wait until then
}

// ACMEFile is the key or the registration of an ACME account.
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
	Order   *Order  `json:"order,omitempty" level:"17"`
	// Unused and Remove are skipped if a route needs the certificate again.
	Unused int64 `json:"unused,omitempty" level:"11"`
	Remove bool  `json:"remove,omitempty" level:"11"`
}

// Host is what a host name needs for TLS, and what the managers have for it.
type Host struct {
	HostCertificate
	Secure    bool   // it has a route with TLS
	Secret    string // as in spec.Route
	Issuer    string // as in spec.Route
	Challenge string // as in spec.Route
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
		out.Challenge = h.source.Challenge
	}
	return out
}

// RouteAuthority returns the cluster's CA for routes with its key, or nil if it has none yet.
func (s *State) RouteAuthority() *spec.Certificate { return s.certificates.authority }

// ACMEFiles returns the files of the ACME accounts, whose values must not be changed.
func (s *State) ACMEFiles() map[string][]byte { return maps.Clone(s.certificates.files) }

func (cs *certificates) change(c *ChangeCertificates) Result {
	cs.authority = cmp.Or(cs.authority, c.Authority)
	if f := c.File; f != nil {
		if cs.files[f.Key] = f.Value; len(f.Value) == 0 {
			delete(cs.files, f.Key)
		}
	}
	for _, change := range c.Changes {
		cs.changeHost(change)
	}
	return Result{}
}

func (cs *certificates) changeHost(c CertificateChange) {
	h := cs.env.Host(c.Host)
	switch {
	case c.Issued != nil:
		action := "issue"
		if h.Issued != nil {
			action = "renew"
		}
		h.Issued, h.Failure, h.Renew, h.Order = c.Issued, nil, false, nil
		cs.env.event("certificate", action, c.Host, c.Host, "issuer", c.Issued.Issuer, "expires", instant(c.Issued.Expires))
	case c.Failure != nil:
		h.Failure = c.Failure
		cs.env.event("certificate", "fail", c.Host, c.Host, "issuer", c.Failure.Issuer, "message", c.Failure.Message,
			"attempts", strconv.Itoa(c.Failure.Count), "retry", instant(c.Failure.Retry))
	case c.Order != nil:
		if h.Order = c.Order; c.Order.URL == "" {
			h.Order = nil
		}
	case c.Renew:
		h.Renew, h.Failure = true, h.Failure.binding()
	case h.Managed():
		return
	case c.Remove:
		if h.Issued != nil {
			cs.env.event("certificate", "remove", c.Host, c.Host)
		}
		h.HostCertificate = HostCertificate{Host: c.Host}
	default:
		h.Unused = c.Unused
	}
	cs.put(h.HostCertificate)
	cs.env.hostChanged(c.Host)
}

// binding returns a failure if the CA has asked to wait. Users may end the wait after any other failure.
func (f *Failed) binding() *Failed {
	if f == nil || !f.Limited {
		return nil
	}
	return f
}

// resume has a host's certificate ordered without delay, because a user has changed its routes or its issuer.
func (cs *certificates) resume(h Host) {
	if h.Managed() {
		h.Unused, h.Failure = 0, h.Failure.binding()
		cs.put(h.HostCertificate)
	}
}

func (cs *certificates) put(c HostCertificate) {
	if cs.hosts[c.Host] = &c; c.Issued == nil && c.Failure == nil && c.Order == nil {
		delete(cs.hosts, c.Host)
	}
}

func instant(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func (cs *certificates) snapshot() certificatesSnapshot {
	out := certificatesSnapshot{Authority: cs.authority}
	for _, name := range slices.Sorted(maps.Keys(cs.hosts)) {
		out.Hosts = append(out.Hosts, cs.hosts[name])
	}
	for _, key := range slices.Sorted(maps.Keys(cs.files)) {
		out.Files = append(out.Files, ACMEFile{key, cs.files[key]})
	}
	return out
}

func (cs *certificates) restore(in certificatesSnapshot) {
	cs.authority = in.Authority
	for _, c := range in.Hosts {
		if c != nil {
			cs.hosts[c.Host] = c
		}
	}
	for _, f := range in.Files {
		cs.files[f.Key] = f.Value
	}
}
