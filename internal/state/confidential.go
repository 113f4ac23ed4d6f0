package state

import (
	"hash/maphash"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// This file finds the values that must leave the managers' files when the state has dropped them: secrets, configs,
// registry logins, private keys and the addresses of receivers.

// Fingerprints is a set of confidential values. Its keys compare only within one process.
type Fingerprints map[uint64]struct{}

var fingerprintSeed = maphash.MakeSeed()

func (f *Fingerprints) add(value []byte) {
	if len(value) > 0 {
		f.put(maphash.Bytes(fingerprintSeed, value))
	}
}

func (f *Fingerprints) addText(value string) {
	if value != "" {
		f.put(maphash.String(fingerprintSeed, value))
	}
}

func (f *Fingerprints) put(print uint64) {
	if *f == nil {
		*f = Fingerprints{}
	}
	(*f)[print] = struct{}{}
}

func (f *Fingerprints) addService(sp *spec.ServiceSpec) {
	if sp != nil {
		f.addText(sp.Task.RegistryAuth)
	}
}

func (f *Fingerprints) addHost(issued *Issued, order *Order) {
	if issued != nil {
		f.add(issued.Key)
	}
	if order != nil {
		f.add(order.Key)
	}
}

// addTrust leaves out tokens and gossip keys, which open nothing once they are replaced.
func (f *Fingerprints) addTrust(t *Trust) {
	if t == nil {
		return
	}
	f.addText(t.Unlock)
	for _, r := range t.Roots {
		f.add(r.Key)
	}
}

// Confidential returns the confidential values that a snapshot of the state has.
func (s *State) Confidential() (f Fingerprints) {
	for _, b := range s.blobs {
		f.add(b.Data)
	}
	for _, v := range s.services {
		f.addService(&v.Spec)
		f.addService(v.Previous)
		if v.Canary != nil {
			f.addService(v.Canary.Spec)
		}
	}
	for sp := range s.histories.FormerServices() {
		f.addService(&sp)
	}
	for _, t := range s.tasks {
		f.addText(t.Spec.RegistryAuth)
	}
	for _, h := range s.certificates.hosts {
		f.addHost(h.Issued, h.Order)
	}
	for _, account := range s.certificates.files {
		f.add(account)
	}
	if ca := s.certificates.authority; ca != nil {
		f.add(ca.Key)
	}
	for _, r := range s.notices.Receivers {
		f.addText(r.Address)
	}
	f.addTrust(s.trust)
	return f
}

// Confidential returns the confidential values in a command. The log has them even if the command is refused.
func (c Command) Confidential() (f Fingerprints) {
	switch {
	case c.CreateBlob != nil:
		f.add(c.CreateBlob.Blob.Data)
	case c.ReplaceBlob != nil:
		f.add(c.ReplaceBlob.Blob.Data)
	case c.CreateService != nil:
		f.addService(&c.CreateService.Spec)
	case c.UpdateService != nil:
		f.addService(c.UpdateService.Spec)
	case c.CreateTask != nil:
		f.addText(c.CreateTask.Spec.RegistryAuth)
	case c.InitCluster != nil:
		f.addTrust(c.InitCluster.Trust)
	case c.RotateRoot != nil:
		f.add(c.RotateRoot.Root.Key)
	case c.ChangeNotices != nil && c.ChangeNotices.Create != nil:
		f.addText(c.ChangeNotices.Create.Address)
	case c.RotateUnlock != nil:
		f.addText(c.RotateUnlock.Key)
	case c.ChangeCertificates != nil:
		for _, change := range c.ChangeCertificates.Changes {
			f.addHost(change.Issued, change.Order)
		}
		if ca := c.ChangeCertificates.Authority; ca != nil {
			f.add(ca.Key)
		}
		if file := c.ChangeCertificates.File; file != nil {
			f.add(file.Value)
		}
	}
	return f
}

// withoutLogins returns a result as it may be remembered for a retry, which can come after the login's removal.
func (s *State) withoutLogins(r Result) Result {
	if s.rules < levels.V1_2 {
		return r
	}
	bare := func(sp *spec.ServiceSpec) *spec.ServiceSpec {
		if sp != nil {
			sp = new(*sp)
			sp.Task.RegistryAuth = ""
		}
		return sp
	}
	if r.Task != nil {
		r.Task = new(*r.Task)
		r.Task.Spec.RegistryAuth = ""
	}
	if r.Service != nil {
		v := *r.Service
		v.Spec, v.Previous = *bare(&v.Spec), bare(v.Previous)
		if v.Canary != nil {
			v.Canary = new(*v.Canary)
			v.Canary.Spec = bare(v.Canary.Spec)
		}
		r.Service = &v
	}
	return r
}
