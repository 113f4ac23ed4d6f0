package server

import (
	"crypto/tls"
	"fmt"
	"maps"
	"sync"

	"github.com/shoalnet/shoal/internal/feature/routes/htpasswd"
	"github.com/shoalnet/shoal/internal/feature/routes/routing"
	"github.com/shoalnet/shoal/internal/feature/routes/wire"
)

// certificates has what the hosts keep secret: their keys, and the users of their basic auth.
type certificates struct {
	mu     sync.RWMutex
	byHost map[string]*tls.Certificate
	logins map[string]map[string]*htpasswd.Users // by host and secret
}

// update applies changes. A host keeps its certificate if the new one can't be read.
func (c *certificates) update(changes map[string]*wire.Certificate, all bool, warn func(string)) {
	parsed := map[string]*tls.Certificate{}
	logins := map[string]map[string]*htpasswd.Users{}
	for host, pem := range changes {
		if pem == nil {
			continue
		}
		if len(pem.Logins) > 0 {
			logins[host] = map[string]*htpasswd.Users{}
		}
		for secret, data := range pem.Logins {
			var err error
			if logins[host][secret], err = htpasswd.Parse(data); err != nil {
				warn(fmt.Sprintf("can't read the users in secret %s: %v", secret, err))
			}
		}
		if onlyLogins(pem) {
			continue
		}
		cert, err := tls.X509KeyPair(pem.Chain, pem.Key)
		if err != nil {
			warn(fmt.Sprintf("can't use the certificate of %s: %v", host, err))
			continue
		}
		parsed[host] = &cert
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byHost == nil {
		c.byHost, c.logins = map[string]*tls.Certificate{}, map[string]map[string]*htpasswd.Users{}
	}
	if all {
		clear(c.logins)
		maps.DeleteFunc(c.byHost, func(host string, _ *tls.Certificate) bool { return changes[host] == nil })
	}
	for host, pem := range changes {
		if delete(c.logins, host); pem == nil || onlyLogins(pem) {
			delete(c.byHost, host)
		}
	}
	maps.Copy(c.byHost, parsed)
	maps.Copy(c.logins, logins)
}

func onlyLogins(c *wire.Certificate) bool { return len(c.Chain) == 0 && len(c.Logins) > 0 }

func (c *certificates) of(host string) *tls.Certificate {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.byHost[host]
}

// users returns the users of a host's basic auth, or nil.
func (c *certificates) users(host, secret string) *htpasswd.Users {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.logins[host][secret]
}

// certificate returns the certificate for the name that a client asks for. Without one, crypto/tls sends the alert
// "unrecognized name".
func (s *Server) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	name, _ := hostOf(hello.ServerName)
	local := addrPortOf(hello.Conn.LocalAddr()).Addr()
	for _, host := range []string{name, routing.WildcardOf(name), routing.AnyHost} {
		if cert := s.certs.of(host); cert != nil && !s.table.hides(host, local, s.settings.Load()) {
			return cert, nil
		}
	}
	return nil, nil
}
