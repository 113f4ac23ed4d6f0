package spec

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net/mail"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/levels"
)

// Issuers that have a name.
const (
	// IssuerCluster is the cluster's own CA for routes.
	IssuerCluster = "cluster"
	// LetsEncrypt is the ACME directory of Let's Encrypt.
	LetsEncrypt = "https://acme-v02.api.letsencrypt.org/directory"
)

// Values of Issuer.DNSProvider.
const (
	DNSRFC2136    = "rfc2136"
	DNSCloudflare = "cloudflare"
	DNSCommand    = "command"
)

// Limits of an Issuer, in bytes.
const (
	maxDirectory = 1024
	maxEmail     = 254
	maxProfile   = 128
	maxRoots     = 512 << 10
)

const maxDNSWait = time.Hour

// Issuer says where the managers get the certificates of routes.
type Issuer struct {
	// Directory is the URL of an ACME directory, or IssuerCluster; empty: the default of the leader's agent.
	Directory string `json:"directory,omitempty" level:"11"`
	Email     string `json:"email,omitempty" level:"11"` // of the ACME account
	// Roots are the PEM certificates by which the directory's server is trusted; empty: the system's.
	Roots string `json:"roots,omitempty" level:"11"`
	// EABKeyID and the MAC key in the secret EABSecret bind the ACME account to an account at the CA.
	EABKeyID  string `json:"eab_key_id,omitempty" level:"17"`
	EABSecret string `json:"eab_secret,omitempty" level:"17"`
	// DNSProvider sets the records of DNS challenges, with the credentials in the secret DNSSecret; empty: none does.
	DNSProvider string `json:"dns_provider,omitempty" level:"17"`
	DNSSecret   string `json:"dns_secret,omitempty" level:"17"`
	// DNSServer gets the updates of DNSRFC2136. Without DNSResolver it is asked before the leader's resolver.
	DNSServer string `json:"dns_server,omitempty" level:"17"`
	// DNSResolver is asked for aliases, zones and name servers.
	DNSResolver string `json:"dns_resolver,omitempty" level:"23"`
	// DNSWait is how long the leader waits for a record instead of asking name servers; 0: it asks them.
	DNSWait time.Duration `json:"dns_wait,omitempty" level:"23"`
	// Challenge is ChallengeDNS, ChallengeTLSALPN, or empty for HTTP wherever that is possible.
	Challenge string `json:"challenge,omitempty" level:"17"`
	// Profile is the kind of certificate to order, by the directory's name for it; empty: its default.
	Profile string `json:"profile,omitempty" level:"27"`
}

// NeedsLevel returns the feature level that the challenge needs.
func (i Issuer) NeedsLevel() (int, string) {
	if i.Challenge == ChallengeTLSALPN {
		return levels.V1_1, "challenge"
	}
	return 0, ""
}

// ParseIssuer returns the Directory that a word or a URL stands for.
func ParseIssuer(text string) (string, error) {
	switch text = strings.TrimSpace(text); strings.ToLower(text) {
	case "default":
		return "", nil
	case IssuerCluster:
		return IssuerCluster, nil
	case "letsencrypt":
		return LetsEncrypt, nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil || len(text) > maxDirectory {
		return "", fmt.Errorf("issuer %q: use letsencrypt, cluster, default, or the https:// URL of an ACME directory", text)
	}
	u.Host = strings.ToLower(u.Host)
	return u.String(), nil
}

// Validate reports the first thing wrong.
func (i Issuer) Validate() error {
	if i.Directory != "" {
		if is, err := ParseIssuer(i.Directory); err != nil || is != i.Directory {
			return cmp.Or(err, fmt.Errorf("issuer %q: write it as %q", i.Directory, is))
		}
	}
	a, err := mail.ParseAddress(i.Email)
	if i.Email != "" && (err != nil || a.Address != i.Email || len(i.Email) > maxEmail) {
		return fmt.Errorf("e-mail address %q is not valid: use one like admin@example.com", i.Email)
	}
	if err := i.validateChallenges(); err != nil {
		return err
	}
	switch {
	case len(i.Profile) > maxProfile:
		return fmt.Errorf("the profile's name has %d bytes: use %d at most", len(i.Profile), maxProfile)
	case i.Profile != "" && i.Directory == IssuerCluster:
		return errors.New("the cluster's CA has no profiles: choose an ACME directory as the issuer")
	case i.Roots == "":
	case i.Directory == "" || i.Directory == IssuerCluster:
		return errors.New("a CA file is for the server of an ACME directory: give its URL as the issuer, too")
	case len(i.Roots) > maxRoots:
		return fmt.Errorf("the CA file has %d bytes: use %d at most", len(i.Roots), maxRoots)
	case strings.Contains(i.Roots, "PRIVATE KEY"):
		return errors.New("the CA file contains a private key: give only certificates")
	case !x509.NewCertPool().AppendCertsFromPEM([]byte(i.Roots)):
		return errors.New("the CA file has no certificate in PEM form")
	}
	return nil
}

func (i Issuer) validateChallenges() error {
	switch {
	case (i.EABKeyID == "") != (i.EABSecret == "") || len(i.EABKeyID) > maxDirectory:
		return errors.New("an external account binding has two parts: give --eab-kid and --eab-secret")
	case !slices.Contains([]string{"", DNSRFC2136, DNSCloudflare, DNSCommand}, i.DNSProvider):
		return fmt.Errorf("DNS provider %q is unknown: use rfc2136, cloudflare, command or none", i.DNSProvider)
	case i.Challenge != "" && i.Challenge != ChallengeDNS && i.Challenge != ChallengeTLSALPN:
		return fmt.Errorf("challenge %q is unknown: use http, tls-alpn or dns", i.Challenge)
	case i.DNSProvider == "" && (i.DNSSecret+i.DNSServer+i.DNSResolver != "" || i.Challenge == ChallengeDNS || i.DNSWait != 0):
		return errors.New("DNS challenges need a provider: give --dns-provider")
	case i.DNSProvider != "" && i.DNSProvider != DNSCommand && i.DNSSecret == "":
		return fmt.Errorf("DNS provider %s needs credentials: name their secret with --dns-secret", i.DNSProvider)
	case i.DNSProvider == DNSRFC2136 && i.DNSServer == "":
		return errors.New("DNS provider rfc2136 needs the server that takes the updates: give --dns-server")
	case len(i.DNSServer) > maxDirectory || strings.ContainsAny(i.DNSServer, "/ "):
		return fmt.Errorf("DNS server %.80q is not valid: use HOST or HOST:PORT", i.DNSServer)
	case len(i.DNSResolver) > maxDirectory || strings.ContainsAny(i.DNSResolver, "/ ,"):
		return fmt.Errorf("DNS resolver %.80q is not valid: use HOST or HOST:PORT", i.DNSResolver)
	case i.DNSWait < 0 || i.DNSWait > maxDNSWait:
		return fmt.Errorf("DNS wait %s is out of range: use up to %s, or 0 to ask the name servers", i.DNSWait, maxDNSWait)
	}
	return nil
}

// For returns the directory that issues a host's certificate, or IssuerCluster.
// A public CA gets no order for a name that it can't issue.
func (i Issuer) For(host string) string {
	if i.Directory == "" || host == anyHost || PrivateHost(host) && !i.private() {
		return IssuerCluster
	}
	return i.Directory
}

// private reports whether the directory is the user's own, which may issue any name.
func (i Issuer) private() bool {
	u, err := url.Parse(i.Directory)
	if err != nil {
		return false
	}
	_, err = netip.ParseAddr(u.Hostname())
	return i.Roots != "" || err == nil || PrivateHost(u.Hostname())
}

// privateDomains are reserved, or in common private use, so nobody can prove to a public CA that they own them.
var privateDomains = []string{
	"localhost", "localdomain", "local", "internal", "intranet", "private", "corp", "home", "lan", "arpa", "alt",
	"onion", "test", "invalid", "example", "example.com", "example.net", "example.org",
}

// PrivateHost reports whether public CAs refuse certificates for a host.
func PrivateHost(host string) bool {
	host = strings.TrimPrefix(host, "*.")
	return !strings.Contains(host, ".") || strings.Contains(host, "_") || slices.ContainsFunc(privateDomains, func(domain string) bool {
		return host == domain || strings.HasSuffix(host, "."+domain)
	})
}
