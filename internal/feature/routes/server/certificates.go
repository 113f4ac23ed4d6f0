package server

import (
	"crypto/tls"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem"
	"github.com/shoalnet/shoal/internal/feature/routes/htpasswd"
	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// certificates has what the hosts keep secret: their keys, the users of their basic auth, and their client CAs.
type certificates struct {
	mu     sync.RWMutex
	byHost map[string][]tls.Certificate
	logins map[string]map[string]login // by host and secret
}

// login is a secret that clients are checked against. It has users or CAs.
type login struct {
	users *htpasswd.Users
	cas   *authorities
}

func parseLogin(data []byte) (login, error) {
	users, notUsers := htpasswd.Parse(data)
	if notUsers == nil {
		return login{users: users}, nil
	}
	cas, err := parseAuthorities(data)
	if err != nil {
		return login{}, fmt.Errorf("as users: %w; as client CAs: %w", notUsers, err)
	}
	return login{cas: cas}, nil
}

// update applies changes. A host keeps its certificate if the new one can't be read.
func (c *certificates) update(changes map[string]*wire.Certificate, all bool, warn func(string)) {
	parsed := map[string][]tls.Certificate{}
	logins := map[string]map[string]login{}
	for host, pem := range changes {
		if pem == nil {
			continue
		}
		if len(pem.Logins) > 0 {
			logins[host] = map[string]login{}
		}
		for secret, data := range pem.Logins {
			var err error
			logins[host][secret], err = parseLogin(data)
			if err != nil {
				warn(fmt.Sprintf("can't read secret %s: %v", secret, err))
			}
		}
		if onlyLogins(pem) {
			continue
		}
		pairs, err := parsePairs(pem)
		if err != nil {
			warn(fmt.Sprintf("can't use the certificate of %s: %v", host, err))
			continue
		}
		parsed[host] = pairs
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byHost == nil {
		c.byHost, c.logins = map[string][]tls.Certificate{}, map[string]map[string]login{}
	}
	if all {
		clear(c.logins)
		maps.DeleteFunc(c.byHost, func(host string, _ []tls.Certificate) bool { return changes[host] == nil })
	}
	for host, pem := range changes {
		if delete(c.logins, host); pem == nil || onlyLogins(pem) {
			delete(c.byHost, host)
		}
	}
	maps.Copy(c.byHost, parsed)
	maps.Copy(c.logins, logins)
}

// parsePairs returns a host's certificates with their keys, at least one.
func parsePairs(c *wire.Certificate) ([]tls.Certificate, error) {
	var pairs []tls.Certificate
	for _, p := range certpem.Pairs(spec.Certificate{Chain: c.Chain, Key: c.Key}) {
		pair, err := tls.X509KeyPair(p.Chain, p.Key)
		if err != nil {
			return nil, err
		}
		pairs = append(pairs, pair)
	}
	return pairs, nil
}

// choosePair returns the first certificate that a client supports and that is valid now, or else the first of all.
func choosePair(hello *tls.ClientHelloInfo, pairs []tls.Certificate) *tls.Certificate {
	if len(pairs) > 1 {
		now := time.Now()
		for i := range pairs {
			if p := &pairs[i]; now.After(p.Leaf.NotBefore) && now.Before(p.Leaf.NotAfter) && hello.SupportsCertificate(p) == nil {
				return p
			}
		}
	}
	return &pairs[0]
}

func onlyLogins(c *wire.Certificate) bool { return len(c.Chain) == 0 && len(c.Logins) > 0 }

func (c *certificates) of(host string) []tls.Certificate {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.byHost[host]
}

// login returns a secret of a host, or the zero value.
func (c *certificates) login(host, secret string) login {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.logins[host][secret]
}

// handshake returns the settings for a CA's challenge, or for a host that asks for client certificates; or nil for the usual ones.
func (s *Server) handshake(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	name, _ := hostOf(hello.ServerName)
	if slices.Equal(hello.SupportedProtos, []string{acmeProtocol}) {
		return s.answerHandshake(hello.Context(), name)
	}
	return s.askForCertificate(hello.Conn.(*peer), name), nil
}

// certificate returns the certificate for the name that a client asks for. Without one, crypto/tls sends the alert
// "unrecognized name".
func (s *Server) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	name, _ := hostOf(hello.ServerName)
	local := addrPortOf(hello.Conn.LocalAddr()).Addr()
	for _, host := range []string{name, routing.WildcardOf(name), routing.AnyHost} {
		if pairs := s.certs.of(host); pairs != nil && !s.table.hides(host, local, s.settings.Load()) {
			return choosePair(hello, pairs), nil
		}
	}
	return nil, nil
}
