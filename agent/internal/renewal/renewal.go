// Package renewal keeps a node's certificate valid, and its role as the managers want it. The two go together,
// because the certificate names the role.
package renewal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// Managers is the call that a Renewer makes to the leader.
type Managers interface {
	RenewCertificate(context.Context, *shoalv1.RenewCertificateRequest) (
		*shoalv1.RenewCertificateResponse, error)
}

// Manager starts and stops the node's manager. See manager.Host.
type Manager interface {
	Keep()
	Stop() error
	TakeLock(*shoalv1.Lock) error
	KeepLock() error
	Signer() (*peer.Root, error)
}

// Config is what a Renewer needs of its node.
type Config struct {
	DataDir     string
	Credentials *peer.Credentials
	Self        func() identity.Identity
	// Latest returns the newest assignment, and whether the managers have sent it since the agent started.
	Latest   func() (a *assignment.Assignment, fresh bool)
	Managers Managers
	Lapsed   Managers // is asked first by a worker whose certificate has lapsed
	Manager  Manager
	SetRole  func(role string) // changes and saves the node's role
	Announce func()            // tells the other nodes of the new role
	Redial   func()            // replaces the node's connections to others
	Refusal  func() string     // returns why the node and the managers reject each other, or ""
	Changed  func()            // is called when the managers should get a report
	Log      *slog.Logger
}

// Renewer renews a node's certificate, and changes its role.
type Renewer struct {
	cfg  Config
	wake chan struct{} // size 1

	// Only Run uses these two.
	renewed  *shoalv1.RenewCertificateResponse // by what the managers said; nil: that is done with
	leftover bool                              // what it had as a manager is to be removed still

	mu  sync.Mutex
	err error // why the certificate or the role is not as it should be; nil: it is
}

// New returns a Renewer.
func New(cfg Config) *Renewer { return &Renewer{cfg: cfg, wake: make(chan struct{}, 1)} }

// Wake has Run compare the certificate and the role with the assignment now.
func (c *Renewer) Wake() { wake.Up(c.wake) }

// Timers of the node's own certificate.
const (
	certInterval = 30 * time.Second // between looks without a reason
	certTimeout  = 5 * time.Second  // for the managers' answer
	certRetry    = time.Second      // after a failure, doubled up to certInterval
	lapsedRetry  = 4 * time.Second  // the longest wait of a node that is shut out meanwhile
)

// Run keeps the node's certificate and role as the managers have it, until ctx ends.
func (c *Renewer) Run(ctx context.Context) {
	wait := certInterval
	if c.cfg.Credentials.Due() { // the machine was off for long
		wait = certRetry
	}
	for {
		t := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			t.Stop()
			return
		case <-c.wake:
		case <-t.C:
		}
		t.Stop()
		err := c.mindCertificate(ctx)
		c.mu.Lock()
		c.err = err
		c.mu.Unlock()
		switch {
		case err == nil:
			wait = certInterval
		case ctx.Err() != nil:
			return
		default:
			if wait == certInterval {
				wait = certRetry / 2
			}
			wait = min(2*wait, certInterval)
			if c.cfg.Credentials.Lapsed() && !refused(err) {
				wait = min(wait, lapsedRetry)
			}
			c.cfg.Log.Warn("can't renew this node's certificate or role; retrying", "error", err)
		}
	}
}

// mindCertificate renews the certificate when it is due, or is not what it should
// be, and takes up the role that the managers gave this node: as a manager only
// once it can show a certificate for that.
func (c *Renewer) mindCertificate(ctx context.Context) error {
	a, fresh := c.cfg.Latest()
	role := c.cfg.Self().Role
	want, signs := role, ""
	if a != nil && fresh {
		if n := a.Node(c.cfg.Self().NodeID); n != nil {
			want = n.Role
		}
		if a.Trust != nil {
			signs = a.Trust.Signs
		}
	}
	var err error
	switch {
	case want == spec.RoleWorker && role == spec.RoleManager:
		err = c.setRole(want)
	case want == spec.RoleWorker && c.leftover:
		err = c.giveUp()
	}
	if want == spec.RoleManager {
		err = errors.Join(err, c.cfg.Credentials.Bridge(c.cfg.Manager.Signer))
	}
	info, _ := c.cfg.Credentials.Info()
	if info.Role != want || signs != "" && info.Root != signs || c.cfg.Credentials.Due() {
		err = errors.Join(err, c.renew(ctx, info.Role != want))
	}
	if err := errors.Join(err, c.settleCertificate()); err != nil {
		return err
	}
	if err := c.cfg.Manager.KeepLock(); err != nil {
		return err
	}
	if want != role && want == spec.RoleManager {
		return c.setRole(want)
	}
	return nil
}

// renew asks the managers for another certificate, and shows it.
func (c *Renewer) renew(ctx context.Context, otherRole bool) error {
	resp, err := c.ask(ctx)
	if err != nil {
		return fmt.Errorf("renew this node's certificate: %w", err)
	}
	if err := c.cfg.Credentials.Set(resp.Certificate.GetChain(), resp.Certificate.GetRoots()); err != nil {
		return fmt.Errorf("renew this node's certificate: the managers' answer: %w", err)
	}
	if otherRole {
		// Others know this node by the old one on the connections that it made.
		c.cfg.Redial()
	}
	c.renewed = resp
	return nil
}

// ask asks the managers for a certificate. One that has lapsed only by this machine's clock still opens the usual way.
func (c *Renewer) ask(ctx context.Context) (*shoalv1.RenewCertificateResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, certTimeout)
	defer cancel()
	req := &shoalv1.RenewCertificateRequest{Node: c.cfg.Self().NodeID}
	if !c.cfg.Credentials.Lapsed() || c.cfg.Self().Role != spec.RoleWorker {
		return c.cfg.Managers.RenewCertificate(ctx, req)
	}
	resp, err := c.cfg.Lapsed.RenewCertificate(ctx, req)
	if err == nil {
		return resp, nil
	}
	ctx, cancel = context.WithTimeout(ctx, certRetry)
	defer cancel()
	if resp, usual := c.cfg.Managers.RenewCertificate(ctx, req); usual == nil {
		return resp, nil
	}
	return nil, err
}

// settleCertificate does what is left to be done for the certificate and the roots that
// this node shows and trusts: again, for as long as the disk refuses it.
func (c *Renewer) settleCertificate() error {
	if c.cfg.Credentials.Unsaved() {
		if err := c.cfg.Credentials.Save(peer.Path(c.cfg.DataDir)); err != nil {
			return err
		}
	}
	if c.renewed == nil {
		return nil
	}
	if err := c.cfg.Manager.TakeLock(c.renewed.Lock); err != nil {
		return err
	}
	c.renewed = nil
	c.cfg.Changed()
	info, _ := c.cfg.Credentials.Info()
	c.cfg.Log.Info("certificate renewed", "role", info.Role, "until", info.Until.UTC().Format(time.RFC3339), "ca", info.Root)
	return nil
}

// setRole takes up the role that the managers gave this node.
func (c *Renewer) setRole(role string) error {
	c.cfg.Log.Info("role changed", "from", c.cfg.Self().Role, "to", role)
	c.cfg.SetRole(role)
	var err error
	if role == spec.RoleManager {
		c.leftover = false
		c.cfg.Manager.Keep()
	} else {
		err = c.giveUp()
	}
	c.cfg.Announce()
	c.cfg.Changed()
	return err
}

// giveUp ends this node's part among the managers, and removes what it had for it: again,
// for as long as the disk refuses that.
func (c *Renewer) giveUp() error {
	err := c.cfg.Manager.Stop()
	if c.leftover = err != nil; c.leftover {
		return fmt.Errorf("can't remove the old Raft log: %w", err)
	}
	return nil
}
