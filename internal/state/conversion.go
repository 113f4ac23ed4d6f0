package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// Convert turns encryption on for a network or the cluster, one step at a time: see spec.EncryptAccept. With Cancel it
// turns encryption off. Without Step it begins, unless that has happened. The leader says when each further step is due.
type Convert struct {
	Network string `json:"network,omitempty" level:"20"` // ref; "": the cluster
	// Step is the Version of the network, or the AllVersion of the cluster, whose step all nodes have completed.
	Step   uint64 `json:"step,omitempty" level:"20"`
	Cancel bool   `json:"cancel,omitempty" level:"20"`
	Now    int64  `json:"now,omitempty" level:"20"` // Unix milliseconds
}

// conversionEnv is what Conversions needs of the rest of the state.
type conversionEnv interface {
	partEnv
	Cluster() (Cluster, bool)
	Nodes() []spec.Node
	Trust() *Trust
	Encryption() spec.Encryption
	network(ref string) (*network, error)
	putEncryption(e spec.Encryption, all bool)
	stopEncryptingAll()
}

// Conversions are the networks that turn encryption on or off, and the cluster if it does. Their steps are stored in the
// networks and in spec.Encryption.
type Conversions struct {
	env      conversionEnv
	networks map[string]*network
	reverses bool // the rules of the command at hand can turn encryption off
}

// Conversions returns what turns encryption on or off.
func (s *State) Conversions() Conversions { return Conversions{s, s.networks, s.rules >= levels.V1_2} }

// putEncryption stores the cluster's encryption, and has all nodes hear of it. With all, new networks are encrypted.
func (s *State) putEncryption(e spec.Encryption, all bool) {
	cluster := *s.cluster
	cluster.Encrypt = cluster.Encrypt || all
	s.cluster, s.trust, s.changed = &cluster, s.trust.clone(), s.index
	s.trust.Encryption = e
}

// stopEncryptingAll leaves new networks unencrypted, unless they ask for it.
func (s *State) stopEncryptingAll() {
	cluster := *s.cluster
	cluster.Encrypt = false
	s.cluster = &cluster
}

// where returns the overlay networks that match, by ID.
func (cs Conversions) where(match func(*spec.Network) bool) (out []*network) {
	for _, w := range cs.networks {
		if w.Driver == spec.DriverOverlay && match(&w.Network) {
			out = append(out, w)
		}
	}
	slices.SortFunc(out, func(a, b *network) int { return strings.Compare(a.ID, b.ID) })
	return out
}

// Networks returns the networks that are turning encryption on or off, by ID.
func (cs Conversions) Networks() (out []spec.Network) {
	for _, w := range cs.where(func(n *spec.Network) bool { return n.Changes() }) {
		out = append(out, w.Network)
	}
	return out
}

// Unable returns why a node keeps a network from being encrypted, or "". The network "" stands for the cluster.
func (cs Conversions) Unable(network string, n spec.Node) string {
	if w := cs.networks[network]; w != nil && w.published == 0 && w.hosts[n.ID] == nil {
		return ""
	}
	switch {
	case n.Level < levels.V0_4:
		return fmt.Sprintf("node %s runs a version below feature level %d: upgrade shoal there", n.Name, levels.V0_4)
	case !n.Encrypts:
		return fmt.Sprintf("node %s has no WireGuard%s", n.Name, reason(n.EncryptsWhy))
	}
	return ""
}

// able fails if a node keeps a network, or the cluster, from being encrypted.
func (cs Conversions) able(network, what string) error {
	for _, n := range cs.env.Nodes() {
		if why := cs.Unable(network, n); why != "" {
			return failf(ErrInvalid, "%s can't be encrypted, because %s", what, why)
		}
	}
	return nil
}

func (cs Conversions) apply(c *Convert) Result {
	if cs.env.Trust() == nil {
		return Result{Err: failf(ErrInvalid, "the cluster has no CA")}
	}
	if c.Network == "" {
		return Result{Err: cs.changeCluster(c)}
	}
	w, err := cs.env.network(c.Network)
	if err == nil {
		err = cs.changeNetwork(w, c)
	}
	if err != nil {
		return Result{Err: err}
	}
	out := w.Network
	return Result{Network: &out}
}

func (cs Conversions) changeNetwork(w *network, c *Convert) error {
	what, e := "network "+w.Name, cs.env.Encryption()
	switch {
	case c.Cancel && cs.reverses:
		return cs.decryptNetwork(w)
	case c.Cancel && w.SendsEncrypted():
		return staysEncrypted(what)
	case c.Cancel && w.Encrypting != "" && e.All != "":
		return failf(ErrInvalid, "the cluster is turning encryption on for all networks: cancel that with 'shoal cluster update --encrypt=false'")
	case c.Cancel:
		cs.cancel(e, w)
	case c.Step != 0 && (c.Step != w.Version || !w.Changes()):
		return failf(ErrConflict, "%s has changed since its step was checked", what)
	case c.Step != 0 && w.Decrypting != "":
		return cs.stepOff(w)
	case c.Step != 0 && w.Encrypting == spec.EncryptReturn:
		cs.set(w, spec.EncryptAccept)
		cs.env.putEncryption(e, false)
	case c.Step != 0 && w.Encrypting == spec.EncryptAccept:
		if err := cs.able(w.ID, what); err != nil {
			return err
		}
		e.PlainRelay = false
		cs.set(w, spec.EncryptSend)
		cs.env.putEncryption(e, false)
	case c.Step != 0:
		cs.finish(w, e)
	case w.Driver != spec.DriverOverlay:
		return failf(ErrInvalid, "%s has the driver %s: only overlay networks can be encrypted", what, w.Driver)
	case cs.reverses:
		return cs.encryptNetwork(w, c.Now)
	case !w.UsesWireGuard():
		if err := cs.able(w.ID, what); err != nil {
			return err
		}
		cs.set(w, spec.EncryptAccept)
		cs.env.putEncryption(cs.begun(e, c.Now), false)
	}
	return nil
}

// staysEncrypted is the error of a cluster whose level has no steps that turn encryption off.
func staysEncrypted(what string) error {
	return failf(ErrInvalid, "%s stays encrypted, because the cluster is below feature level %d: upgrade shoal on all nodes", what, levels.V1_2)
}

// begun returns the cluster's encryption with what the first step needs.
func (cs Conversions) begun(e spec.Encryption, now int64) spec.Encryption {
	if !e.On() {
		// Older nodes encrypt the relay as soon as there are keys.
		older := slices.ContainsFunc(cs.env.Nodes(), func(n spec.Node) bool { return n.Level < levels.V0_4 })
		e.Keep, e.Use, e.Newest, e.Since, e.PlainRelay = 1, 1, 1, now, !older
	}
	e.Converts = true
	return e
}

// set gives a network a step. The caller then calls putEncryption, which tells the nodes.
func (cs Conversions) set(w *network, step string) {
	w.Encrypting, w.Decrypting, w.Version = step, "", cs.env.Index()
	if !w.Encrypted {
		w.Converted, w.OwnEncryption = step != "", w.OwnEncryption && step != ""
	}
	cs.env.event("network", "update", w.ID, w.Name, "encrypting", cmp.Or(onStep(step, w.Encrypted), "cancelled"))
}

// finish takes one of the steps after all nodes send encrypted.
func (cs Conversions) finish(w *network, e spec.Encryption) {
	if w.Encrypted {
		cs.set(w, "")
	} else {
		// Docker's clients read the option. Networks of a cluster that encrypts all don't have it.
		_, given := w.Options[spec.OptEncrypted]
		if byOldRules := !cs.reverses && (given || e.All == ""); byOldRules || w.OwnEncryption {
			w.setOption(true)
		}
		w.Encrypted = true
		cs.set(w, spec.EncryptRefuse)
	}
	cs.env.putEncryption(e, false)
}

// cancel leaves those of some networks unencrypted that are in their first step.
func (cs Conversions) cancel(e spec.Encryption, networks ...*network) {
	for _, w := range networks {
		if w.Encrypting == spec.EncryptAccept {
			cs.set(w, "")
		}
	}
	if e.On() {
		e.Converts = e.All != "" || len(cs.where(func(n *spec.Network) bool { return n.Converted })) > 0
		cs.env.putEncryption(e, false)
	}
}

func (cs Conversions) changeCluster(c *Convert) error {
	cluster, _ := cs.env.Cluster()
	e := cs.env.Encryption()
	switch {
	case c.Cancel && cs.reverses:
		return cs.decryptCluster()
	case c.Step == 0 && e.Off != "":
		return cs.reverseCluster(e)
	case c.Cancel && (cluster.Encrypt || e.All == spec.EncryptSend):
		return staysEncrypted("the cluster")
	case c.Cancel && e.All == "", c.Step == 0 && !c.Cancel && (cluster.Encrypt || e.All != ""):
		return nil
	case c.Cancel:
		e.All, e.AllVersion = "", 0
		cs.cancel(e, cs.where(func(*spec.Network) bool { return true })...)
		cs.env.event("cluster", "update", cluster.ID, cluster.ID, "encrypting", "cancelled")
		return nil
	case c.Step != 0 && (c.Step != e.AllVersion || !e.Changes()):
		return failf(ErrConflict, "the cluster has changed since its step was checked")
	case e.Off != "":
		return cs.stepClusterOff(e)
	case c.Step != 0 && e.Planned && cluster.Mesh: // which has been turned on meanwhile
		return cs.decryptCluster()
	case c.Step != 0 && e.Planned && !e.Converts: // the trial needs keys
		e.AllVersion = cs.env.Index()
		cs.env.putEncryption(cs.begun(e, c.Now), false)
		return nil
	}
	if lagging := cs.Lagging(); len(lagging) > 0 {
		return failf(ErrConflict, "network %s isn't encrypted yet", lagging[0])
	}
	if e.All == "" || e.All == spec.EncryptAccept {
		if err := cs.able("", "the cluster"); err != nil {
			return err
		}
	}
	switch e.All {
	case "":
		for _, w := range cs.where(func(n *spec.Network) bool { return true }) {
			cs.turnOn(w)
		}
		e = cs.begun(e, c.Now)
		e.All, e.Planned = spec.EncryptAccept, false
	case spec.EncryptReturn:
		e.All = spec.EncryptAccept
	case spec.EncryptAccept:
		e.All, e.PlainRelay = spec.EncryptSend, false
	case spec.EncryptSend:
		e.All = spec.EncryptRefuse
	default:
		e.All = spec.EncryptDone
	}
	cs.setCluster(e)
	return nil
}

// setCluster stores a new step of a cluster that turns encryption on.
func (cs Conversions) setCluster(e spec.Encryption) {
	e.AllVersion = cs.env.Index()
	cs.env.putEncryption(e, e.All == spec.EncryptRefuse)
	cluster, _ := cs.env.Cluster()
	cs.env.event("cluster", "update", cluster.ID, cluster.ID, "encrypting", e.All)
}

// Lagging returns the names of the networks that the cluster's next step waits for.
func (cs Conversions) Lagging() (names []string) {
	e := cs.env.Encryption()
	for _, w := range cs.where(func(n *spec.Network) bool {
		switch e.All {
		case spec.EncryptSend:
			return !n.Encrypted
		case spec.EncryptRefuse:
			return n.Encrypting != ""
		}
		return e.Off == spec.DecryptRelease && n.Decrypting != ""
	}) {
		names = append(names, w.Name)
	}
	return names
}
