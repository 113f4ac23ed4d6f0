package state

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// This file turns encryption off, and reverses a change of either direction. A reversal goes to the step in which nodes
// treat packets as they do now. So no two nodes are ever more than one step apart.

var (
	// afterOff has the step that follows each step of turning encryption off.
	afterOff = map[string]string{
		spec.DecryptTry: spec.DecryptAccept, spec.DecryptAccept: spec.DecryptSend, spec.DecryptSend: spec.DecryptRelease,
	}
	// offFrom has the step that reverses each step of turning encryption on. EncryptAccept needs none, because no node has
	// sent encrypted.
	offFrom = map[string]string{
		spec.EncryptReturn: spec.DecryptSend, spec.EncryptSend: spec.DecryptAccept,
		spec.EncryptRefuse: spec.DecryptTry, spec.EncryptDone: spec.DecryptTry,
	}
	// onFrom has the step that reverses each step of turning encryption off, or begins to turn it on.
	onFrom = map[string]string{
		spec.DecryptTry: spec.EncryptRefuse, spec.DecryptAccept: spec.EncryptSend, spec.DecryptSend: spec.EncryptReturn,
		spec.DecryptRelease: spec.EncryptAccept, "": spec.EncryptAccept,
	}
)

// onStep returns how far a network or the cluster has turned encryption on, or "".
func onStep(step string, encrypted bool) string {
	if encrypted {
		return cmp.Or(step, spec.EncryptDone)
	}
	return step
}

// offStep returns the step with which a network would begin to turn encryption off, or "" if it needs none.
func (w *network) offStep() string {
	if w.Decrypting != "" {
		return ""
	}
	return offFrom[onStep(w.Encrypting, w.Encrypted)]
}

// asksForEncryption reports whether a network is encrypted whatever the cluster's setting is.
func (w *network) asksForEncryption() bool {
	asked, _, _ := spec.ParseEncrypted(w.Options)
	return asked || w.OwnEncryption
}

// setOption gives a network the option that Docker's clients and stack files read, or takes it away.
func (w *network) setOption(on bool) {
	options := map[string]string{}
	maps.Copy(options, w.Options)
	delete(options, spec.OptEncrypted)
	if on {
		options[spec.OptEncrypted] = ""
	} else if len(options) == 0 {
		options = nil
	}
	w.Options, w.OwnEncryption = options, false
}

// notMeshed fails in a cluster whose traffic stays encrypted whatever its settings are.
func (cs Conversions) notMeshed(what string) error {
	if cluster, _ := cs.env.Cluster(); cluster.Mesh {
		return failf(ErrInvalid, "%s stays encrypted, because the mesh encrypts all networks", what)
	}
	return nil
}

// mayDecrypt fails if the steps can't be taken, or would leave the traffic encrypted.
func (cs Conversions) mayDecrypt(what string) error {
	if err := cs.notMeshed(what); err != nil {
		return err
	}
	for _, n := range cs.env.Nodes() {
		if n.Level < levels.V1_2 {
			return failf(ErrLevel, "%s stays encrypted, because node %s runs a version below feature level %d: upgrade shoal there",
				what, n.Name, levels.V1_2)
		}
	}
	return nil
}

// keepsDevices reports whether the VXLAN devices of networks that were created encrypted can send plain packets. They are
// of IPv4. On an underlay of IPv6, such a network gets the devices and the VNI of one that was encrypted later.
func (cs Conversions) keepsDevices() bool {
	return !slices.ContainsFunc(cs.env.Nodes(), func(n spec.Node) bool { return cmp.Or(n.DataPathAddr, n.Addr).Is6() })
}

// setOff gives a network a step of turning encryption off, or none. The caller then calls settle.
func (cs Conversions) setOff(w *network, step string) {
	if step == spec.DecryptAccept {
		w.Opened = w.Opened || !w.Converted && cs.keepsDevices()
	}
	w.setOption(false)
	if step != spec.DecryptTry {
		w.Encrypted, w.Converted = false, step == spec.DecryptAccept || step == spec.DecryptSend
	}
	w.Encrypting, w.Decrypting, w.Version = "", step, cs.env.Index()
	cs.env.event("network", "update", w.ID, w.Name, "decrypting", cmp.Or(step, spec.EncryptDone))
}

// turnOff has a network head for no encryption.
func (cs Conversions) turnOff(w *network) {
	if w.Encrypting == spec.EncryptAccept {
		cs.set(w, "")
	} else if step := w.offStep(); step != "" {
		cs.setOff(w, step)
	}
}

// turnOn has a network head for encryption.
func (cs Conversions) turnOn(w *network) {
	if !w.WantsEncryption() {
		cs.set(w, onFrom[w.Decrypting])
	}
}

// settle stores the cluster's encryption with what follows from its networks.
func (cs Conversions) settle(e spec.Encryption) {
	cluster := e.All != "" || e.Changes() || e.Opened
	e.Converts = cluster || len(cs.where(func(n *spec.Network) bool { return n.Converted || n.Opened || n.Changes() })) > 0
	cs.env.putEncryption(e, false)
}

// freeRelay returns e with a plain relay, once nothing else needs WireGuard.
func (cs Conversions) freeRelay(e spec.Encryption) spec.Encryption {
	cluster, _ := cs.env.Cluster()
	probes := e.ProbeNetwork(cluster.Encrypt)
	needs := func(n *spec.Network) bool { return n.UsesWireGuard() && n.Encrypting != spec.EncryptAccept }
	e.PlainRelay = e.PlainRelay || !needs(&probes) && len(cs.where(needs)) == 0
	return e
}

// decryptNetwork begins to turn a network's encryption off, unless that has happened.
func (cs Conversions) decryptNetwork(w *network) error {
	what, e := "network "+w.Name, cs.env.Encryption()
	cluster, _ := cs.env.Cluster()
	switch all := e.Off == "" && (cluster.Encrypt || e.All != ""); {
	case w.Driver != spec.DriverOverlay, w.Decrypting != "":
		return nil
	case !w.WantsEncryption():
		return cs.notMeshed(what)
	case all, e.Planned && w.offStep() != "":
		return failf(ErrInvalid, "the cluster encrypts all networks: turn that off first with %s", advice.DecryptCluster.For())
	case w.offStep() != "":
		if err := cs.mayDecrypt(what); err != nil {
			return err
		}
	}
	cs.turnOff(w)
	cs.settle(e)
	return nil
}

// encryptNetwork has a network ask for encryption itself. It begins the steps that this needs.
func (cs Conversions) encryptNetwork(w *network, now int64) error {
	if w.WantsEncryption() && w.asksForEncryption() {
		return nil
	}
	if !w.WantsEncryption() && !w.SendsEncrypted() {
		if err := cs.able(w.ID, "network "+w.Name); err != nil {
			return err
		}
	}
	cs.turnOn(w)
	w.OwnEncryption, w.Version = true, cs.env.Index()
	if w.Encrypted {
		w.setOption(true)
	}
	cs.settle(cs.begun(cs.env.Encryption(), now))
	return nil
}

// stepOff takes a network's next step of turning encryption off.
func (cs Conversions) stepOff(w *network) error {
	e := cs.env.Encryption()
	if w.Decrypting == spec.DecryptTry && e.Off == spec.DecryptTry {
		return failf(ErrConflict, "network %s waits for the cluster's step", w.Name)
	}
	cs.setOff(w, afterOff[w.Decrypting])
	cs.settle(cs.freeRelay(e))
	return nil
}

// setClusterOff gives the cluster a step of turning encryption off, or none.
func (cs Conversions) setClusterOff(e spec.Encryption, step string) {
	change := []string{"decrypting", cmp.Or(step, spec.EncryptDone)}
	if e.Off == "" && step == "" {
		change = []string{"encrypting", "cancelled"}
	}
	e.All, e.Planned, e.Off, e.AllVersion = "", false, step, cs.env.Index()
	if step == spec.DecryptAccept {
		e.Opened, e.FromInit = e.Opened || e.FromInit && cs.keepsDevices(), false
		cs.env.stopEncryptingAll()
	}
	cs.settle(cs.freeRelay(e))
	cluster, _ := cs.env.Cluster()
	cs.env.event("cluster", "update", cluster.ID, cluster.ID, change...)
}

// decryptCluster begins to turn encryption off for the cluster, and for the networks that don't ask for it themselves.
func (cs Conversions) decryptCluster() error {
	cluster, _ := cs.env.Cluster()
	e := cs.env.Encryption()
	from := onStep(e.All, cluster.Encrypt)
	switch {
	case e.Off != "":
		return nil
	case from == "" && !e.Planned:
		return cs.notMeshed("the cluster")
	}
	var networks []*network
	step := offFrom[from]
	for _, w := range cs.where(func(*spec.Network) bool { return from != "" }) {
		if w.asksForEncryption() {
			continue
		}
		networks = append(networks, w)
		if w.offStep() != "" {
			step = cmp.Or(step, spec.DecryptRelease) // which waits for the networks
		}
	}
	if step != "" {
		if err := cs.mayDecrypt("the cluster"); err != nil {
			return err
		}
	}
	for _, w := range networks {
		cs.turnOff(w)
	}
	e.FromInit = e.FromInit || cluster.Encrypt && e.All == ""
	cs.setClusterOff(e, step)
	return nil
}

// stepClusterOff takes the cluster's next step of turning encryption off.
func (cs Conversions) stepClusterOff(e spec.Encryption) error {
	if lagging := cs.Lagging(); len(lagging) > 0 {
		return failf(ErrConflict, "network %s has further steps", lagging[0])
	}
	cs.setClusterOff(e, afterOff[e.Off])
	return nil
}

// reverseCluster turns encryption on again for a cluster that is turning it off.
func (cs Conversions) reverseCluster(e spec.Encryption) error {
	if !e.ProbeNetwork(false).SendsEncrypted() {
		if err := cs.able("", "the cluster"); err != nil {
			return err
		}
	}
	for _, w := range cs.where(func(*spec.Network) bool { return true }) {
		cs.turnOn(w)
	}
	e.All, e.Off = onFrom[e.Off], ""
	cs.setCluster(e)
	return nil
}
