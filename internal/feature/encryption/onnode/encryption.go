// Package onnode tells the managers and the user whether WireGuard works on a node, and which keys it has.
package onnode

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// Overlay is the overlay's reconciler, which has the node's WireGuard devices.
type Overlay interface {
	Seen() *overlay.State
	Failed() []reconcile.ObjectStatus
}

// Config is what a Status needs of its node.
type Config struct {
	// The first five fields are those of agent.Config.
	EncryptionPort     int
	WireGuard          func() error
	WireGuardInstalled func() error
	Unheard            func() []netip.Addr
	WireGuardKind      func() string

	Joins bool // the node offers no encrypted networks before Prove has succeeded
	// Greeted is Unheard with the nodes that have had no time to answer.
	Greeted func() []netip.Addr

	InMesh  bool                   // the mesh encrypts for the node, which has no keys of its own
	All     bool                   // the cluster encrypted all networks when the node joined
	Keys    func() spec.Encryption // returns which keys the cluster uses
	Overlay Overlay
	Changed func() // is called when the node has other keys, or has got further with a step that turns encryption on or off

	// These are for such steps, and may be nil.
	View       func() *spec.View
	OpenProber func(netns string) (Prober, error)
	Bypass     func() []reconcile.ObjectStatus // returns the failures of the fast path, which can send plain packets
}

// Status knows whether a node can take part in encrypted networks, and with which keys.
type Status struct {
	cfg       Config
	encrypts  encrypts
	announced atomic.Pointer[spec.PeerKeys] // as last seen in the kernel
	unproven  atomic.Bool
	trials    map[string]*trial // by the ID of their network
}

// New returns the Status of a node.
func New(cfg Config) *Status {
	s := &Status{cfg: cfg, trials: map[string]*trial{}}
	for _, n := range []spec.Network{spec.TrialNetwork, spec.PlainTrialNetwork} {
		s.trials[n.ID] = &trial{network: n, due: make(chan struct{}, 1)}
	}
	s.unproven.Store(cfg.Joins)
	return s
}

// Port returns the first of WireGuard's ports, or 0 if the node can't use WireGuard.
func (s *Status) Port(keys spec.Encryption) int {
	if s.cfg.InMesh {
		return spec.DefaultEncryptionPort // nothing listens there
	}
	if s.encrypts.check(s.cfg, keys.On(), time.Now()) != nil {
		return 0
	}
	return s.cfg.EncryptionPort
}

var errDisabled = errors.New("encryption is disabled by --encryption-port 0")

// Available returns why a node can't use WireGuard, or nil. wireGuard is Config.WireGuard.
func Available(wireGuard func() error) error {
	if wireGuard == nil {
		return errDisabled
	}
	return wireGuard()
}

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
		return errDisabled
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
func (s *Status) cantEncrypt() error {
	if s.cfg.InMesh {
		return nil
	}
	e := s.cfg.Keys()
	if err := s.encrypts.check(s.cfg, e.On(), time.Now()); err != nil {
		return err
	}
	if !e.On() || len(s.OwnKeys()) > 0 {
		return nil
	}
	for _, f := range s.cfg.Overlay.Failed() {
		op, _ := f.Failure.Op.(overlay.Op)
		if _, ok := op.Target.(overlay.WireGuard); ok {
			return f.Failure.Err
		}
	}
	return nil
}

// OwnKeys returns the public keys of this node's devices.
func (s *Status) OwnKeys() []spec.EncryptionKey {
	if seen := s.cfg.Overlay.Seen(); seen != nil {
		return seen.Keys()
	}
	return nil
}

// Report adds what the managers need to know for encrypted networks.
func (s *Status) Report(r *shoalv1.ReportRequest) {
	r.EncryptingWaits, r.RotationWaits = s.waits(), s.rotationWaits(s.cfg.Greeted)
	if err := s.cantEncrypt(); err != nil {
		r.EncryptsWhy = err.Error()
		return
	}
	r.Encrypts, r.EncryptionKeys = true, api.EncryptionKeys(s.OwnKeys())
	if s.Unproven() { // the other nodes need its keys for the proof
		r.Encrypts, r.EncryptsWhy = false, "it is still joining"
	}
}

// Text describes how encrypted networks work on this node, and reports whether they do.
func (s *Status) Text() (text string, ok bool) {
	if err := s.cantEncrypt(); err != nil {
		return "this node runs no tasks on encrypted networks: " + err.Error(), false
	}
	if s.cfg.InMesh {
		return "by the mesh, for all networks", true
	}
	text = "WireGuard"
	if s.cfg.WireGuardKind != nil {
		text += map[string]string{"kernel": " in the kernel", "userspace": " in userspace"}[s.cfg.WireGuardKind()]
	}
	switch e := s.cfg.Keys(); {
	case e.Off != "":
		return text + " (it is being turned off for the cluster)", true
	case e.Planned:
		return text + " (it will be turned on for all networks, because a node has a public address)", true
	case !e.On() || e.PlainRelay && e.All == "":
		return text + " (no network is encrypted)", true
	case s.all():
		return fmt.Sprintf("%s, for all networks, with keys of generation %d", text, e.Use), true
	case e.All != "":
		return text + " (it is being turned on for all networks)", true
	default:
		return fmt.Sprintf("%s, with keys of generation %d", text, e.Use), true
	}
}

// Check checks the node's WireGuard, and names the nodes that don't answer by it.
func (s *Status) Check(_ context.Context, n *doctor.Node, r *doctor.Report) {
	defer s.checkSteps(r)
	text, ok := s.Text()
	switch {
	case !ok && s.cfg.Keys().On() && s.needed(n):
		r.Add("encryption", doctor.Warn(text, ""))
		return
	case !ok:
		r.Add("encryption", doctor.OK(text))
		return
	}
	if why := s.rotationWaits(s.cfg.Unheard); why != "" {
		r.Add("encryption", doctor.Warn("the new keys can't be used, so the old ones stay: "+why, ""))
	}
	silent, _ := silentNodes(n.View(), s.cfg.Unheard())
	if len(silent) == 0 {
		r.Add("encryption", doctor.OK(text))
		return
	}
	r.Add("encryption", doctor.Error(fmt.Sprintf("no answer by WireGuard from %s, so traffic on encrypted networks to there is lost", strings.Join(silent, ", ")),
		fmt.Sprintf("open UDP ports %d and %d only between the nodes, in both directions, in the firewalls of the nodes and of the network", s.cfg.EncryptionPort, s.cfg.EncryptionPort+1)).
		Because(cause.TunnelsSilent, cause.Nodes, cause.List(silent...)))
}

// needed reports whether the cluster may have an encrypted network. Its keys outlast the last one.
func (s *Status) needed(n *doctor.Node) bool {
	if n.Cluster == nil || s.all() {
		return true
	}
	if c := n.Cluster(); c.HasAll {
		return slices.ContainsFunc(c.Networks, (*shoalv1.Network).GetEncrypted)
	}
	return false // the managers' doctor and the services' tasks tell of the others
}

// Observed wakes the reports when the node has other keys: nobody can send to it before the
// others know them. It also starts a trial that is due.
func (s *Status) Observed() {
	for id, t := range s.trials {
		if v := s.view(); v != nil && v.Tries(id) {
			wake.Up(t.due)
		}
	}
	seen := s.cfg.Overlay.Seen()
	if seen == nil {
		return
	}
	if was := s.announced.Swap(&seen.PublicKeys); was == nil || *was != seen.PublicKeys {
		s.cfg.Changed()
	}
}
