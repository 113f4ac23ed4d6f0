package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// A certificate has lapsed if the clock is outside of its validity, as after months without power. This file has the
// two ways back. Neither gives a node more than the node list does.
//
// A manager has the CA's key, and signs itself an interim certificate. That has the serial number of the lapsed one, so
// a node list rejects both alike. It is never saved, so a wrong clock leaves nothing behind.
//
// A worker shows its lapsed certificate on a connection that allows nothing but the renewal.

// protoRenew is the protocol of such a connection.
const protoRenew = "shoal-renew"

// renewPath is the call that it allows.
const renewPath = "/shoal.v1.Control/RenewCertificate"

// ErrNotNow is part of the error for a certificate that has expired, or is not valid yet.
var ErrNotNow = errors.New("it has expired, or a clock is wrong")

// interimMargin is the validity that an interim certificate must have left.
const interimMargin = time.Hour

func validAt(c *x509.Certificate, now time.Time) bool {
	return c != nil && !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

// Lapsed reports whether the node's certificate has expired, or is not valid yet, by this machine's clock.
func (c *Credentials) Lapsed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leaf != nil && !validAt(c.leaf, time.Now())
}

// Bridge gives a manager whose certificate has lapsed an interim one, which it shows until the leader has renewed its
// certificate. signer returns the CA with its key. It is called only if an interim certificate is needed.
func (c *Credentials) Bridge(signer func() (*Root, error)) error {
	now := time.Now()
	c.mu.Lock()
	leaf, has := c.leaf, c.interim != nil && validAt(c.interim.Leaf, now) && validAt(c.interim.Leaf, now.Add(interimMargin))
	c.mu.Unlock()
	if leaf == nil || validAt(leaf, now) || has {
		return nil
	}
	s, err := subject(leaf)
	if err != nil || s.Role != spec.RoleManager {
		return err
	}
	root, err := signer()
	if err != nil {
		return err
	}
	// It also covers the time of the lapsed one, which is still valid for the others if this machine's clock is wrong.
	times := []time.Time{leaf.NotBefore, leaf.NotAfter, now.Add(-backdate), now.Add(backdate)}
	der, err := root.signFor(c.key.Public(), s, slices.MinFunc(times, time.Time.Compare), slices.MaxFunc(times, time.Time.Compare))
	if err != nil {
		return err
	}
	interim := &tls.Certificate{Certificate: append([][]byte{der}, root.Chain()...), PrivateKey: c.key}
	interim.Leaf, err = x509.ParseCertificate(der)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaf == leaf { // else it was renewed meanwhile
		c.interim = interim
	}
	return nil
}

// lapsedCaller tells who showed certificates on a connection for a renewal. It checks all but the time of the first.
func (p *Peer) lapsedCaller(certs []*x509.Certificate) (Caller, error) {
	if len(certs) == 0 {
		return Caller{}, errors.New("a renewal needs a certificate")
	}
	timeless := *certs[0] // its signature is checked over the raw bytes
	timeless.NotBefore, timeless.NotAfter = time.Time{}, time.Now().Add(time.Hour)
	c, err := p.cfg.Credentials.verify(append([]*x509.Certificate{&timeless}, certs[1:]...))
	if err != nil {
		return c, err
	}
	c.Lapsed = true
	if c, err = p.cfg.Standing.judge(c); err != nil {
		c.Kind = Removed // the guard tells it so
	}
	return c, nil
}

// allowLapsed returns why a caller with a lapsed certificate may not make a call, or nil. A manager's certificate comes
// with the unlock key, so only workers get theirs this way.
func (p *Peer) allowLapsed(c Caller, path string) error {
	role := c.certRole
	if p.cfg.Standing != nil {
		role, _ = p.cfg.Standing(c.ID)
	}
	switch {
	case path != renewPath:
		return fmt.Errorf("%s has no valid certificate, and may only renew it", c)
	case role != spec.RoleWorker:
		return fmt.Errorf("%s has no valid certificate, and is not listed as a worker", c.ID)
	}
	return nil
}

// Renewals is Managers for a worker whose certificate has lapsed. The managers must show valid ones, so a worker whose
// own clock is wrong gets nothing.
func (p *Peer) Renewals() *http.Client {
	return client(func(ctx context.Context, _, addr string) (net.Conn, error) {
		c, err := p.Dial(ctx, addr, protoRenew, IsManager)
		if err != nil {
			return nil, err // not a *Conn that is nil
		}
		return c, nil
	})
}
