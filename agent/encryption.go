package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/agent/internal/doctor"
	"github.com/shoalnet/shoal/agent/internal/wake"
	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// probeAgain is how long a node without WireGuard waits before it looks again, while the
// cluster has encrypted networks: somebody may load the module.
const probeAgain = 15 * time.Second

// encrypts tells whether the node can take part in encrypted networks.
type encrypts struct {
	mu    sync.Mutex
	asked time.Time // zero: never
	err   error
}

// check returns why the node can't; nil: it can. The kernel is only asked once the cluster needs
// it. Until then the node goes by what is installed.
func (e *encrypts) check(c Config, needed bool, now time.Time) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c.WireGuard == nil {
		return errors.New("encryption is disabled by --encryption-port 0")
	}
	if e.asked.IsZero() && !needed && c.WireGuardInstalled != nil {
		return c.WireGuardInstalled()
	}
	if e.asked.IsZero() || e.err != nil && needed && now.Sub(e.asked) >= probeAgain {
		e.err, e.asked = c.WireGuard(), now
	}
	return e.err
}

// cantEncrypt returns why this node can't take part in encrypted networks; nil: it can. A node
// that has WireGuard, but can't make its device, can't either.
func (m *member) cantEncrypt() error {
	e := m.assignment().Encryption()
	if err := m.encrypts.check(m.cfg, e.On(), time.Now()); err != nil {
		return err
	}
	if !e.On() || len(m.encryptionKeys()) > 0 {
		return nil
	}
	for _, f := range m.data.Overlay.Failed() {
		if strings.Contains(f.Object, "device "+overlay.WireGuardPrefix) {
			return errors.New(f.Err)
		}
	}
	return nil
}

// encryptionKeys returns the public keys of this node's devices.
func (m *member) encryptionKeys() []spec.EncryptionKey {
	if s := m.data.Overlay.Seen(); s != nil {
		return s.Keys()
	}
	return nil
}

// reportEncryption adds what the managers need to know for encrypted networks.
func (m *member) reportEncryption(r *shoalv1.ReportRequest) {
	if err := m.cantEncrypt(); err != nil {
		r.EncryptsWhy = err.Error()
		return
	}
	r.Encrypts, r.EncryptionKeys = true, api.EncryptionKeys(m.encryptionKeys())
}

// encryptionText tells how encrypted networks work on this node.
func (m *member) encryptionText() (text string, ok bool) {
	if err := m.cantEncrypt(); err != nil {
		return "this node runs no tasks on encrypted networks: " + err.Error(), false
	}
	switch e := m.assignment().Encryption(); {
	case !e.On():
		return "WireGuard (no network is encrypted)", true
	case m.ident.Cluster.Encrypt:
		return fmt.Sprintf("WireGuard, for all networks, with keys of generation %d", e.Use), true
	default:
		return fmt.Sprintf("WireGuard, with keys of generation %d", e.Use), true
	}
}

// doctorEncryption checks the node's WireGuard, and names the nodes that don't answer by it.
func (m *member) doctorEncryption(_ context.Context, n *doctor.Node, r *doctor.Report) {
	text, ok := m.encryptionText()
	switch {
	case !ok && m.assignment().Encryption().On():
		r.Add("encryption", doctor.Warn(text, ""))
		return
	case m.cfg.Unheard == nil || !ok:
		r.Add("encryption", doctor.OK(text))
		return
	}
	var silent []string
	v := n.View()
	for _, a := range m.cfg.Unheard() {
		number, _ := spec.EncryptedNode(a)
		if v == nil {
			continue
		}
		for _, p := range v.Peers {
			if p.Number == number && p.Liveness == spec.PeerAlive && !slices.Contains(silent, p.Name) {
				silent = append(silent, p.Name)
			}
		}
	}
	if len(silent) == 0 {
		r.Add("encryption", doctor.OK(text))
		return
	}
	slices.Sort(silent)
	r.Add("encryption", doctor.Error(fmt.Sprintf("no answer by WireGuard from %s, so traffic on encrypted networks to there is lost", strings.Join(silent, ", ")),
		fmt.Sprintf("open UDP ports %d and %d only between the nodes, in both directions, in the firewalls of the nodes and of the network", m.cfg.EncryptionPort, m.cfg.EncryptionPort+1)))
}

// observed wakes the reports when the node has other keys: nobody can send to it before the
// others know them.
func (m *member) observed() {
	s := m.data.Overlay.Seen()
	if s == nil {
		return
	}
	if was := m.announced.Swap(&s.PublicKeys); was == nil || *was != s.PublicKeys {
		wake.Up(m.reportWake)
	}
}
