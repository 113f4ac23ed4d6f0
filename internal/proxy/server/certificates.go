package server

import (
	"crypto/tls"
	"fmt"
	"maps"
	"sync"

	"github.com/shoalnet/shoal/internal/proxy/wire"
	"github.com/shoalnet/shoal/internal/routing"
)

// certificates selects the certificate of a TLS connection.
type certificates struct {
	mu     sync.RWMutex
	byHost map[string]*tls.Certificate
}

// update applies changes. A host keeps its certificate if the new one can't be read.
func (c *certificates) update(changes map[string]*wire.Certificate, all bool, warn func(string)) {
	parsed := map[string]*tls.Certificate{}
	for host, pem := range changes {
		if pem == nil {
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
		c.byHost = map[string]*tls.Certificate{}
	}
	if all {
		maps.DeleteFunc(c.byHost, func(host string, _ *tls.Certificate) bool { return changes[host] == nil })
	}
	for host, pem := range changes {
		if pem == nil {
			delete(c.byHost, host)
		}
	}
	maps.Copy(c.byHost, parsed)
}

// get returns the certificate for the name that a client asks for. Without one, crypto/tls sends the alert
// "unrecognized name".
func (c *certificates) get(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	host, _ := hostOf(hello.ServerName)
	c.mu.RLock()
	defer c.mu.RUnlock()
	if cert := c.byHost[host]; cert != nil {
		return cert, nil
	}
	return c.byHost[routing.WildcardOf(host)], nil
}
