package onnode

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"net/netip"
	"os"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/feature/floating/election"
)

// memory is the content of Machine.File. Without it, a new agent would drop the outgoing connections that leave by
// other nodes until it has heard the holders.
type memory struct {
	Addresses  map[string]election.Memory `json:"addresses,omitempty"`  // by ID
	Owners     map[string]string          `json:"owners,omitempty"`     // node IDs by MAC address
	Translated map[string]netip.Addr      `json:"translated,omitempty"` // as in spec.View
}

// load starts from the last agent's memory. The elections find their holders without it, too.
func (k *Keeper) load() {
	b, err := os.ReadFile(k.cfg.File)
	if err == nil {
		err = json.Unmarshal(b, &k.memory)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		k.cfg.Log.Warn("can't read the saved holders of floating addresses; waiting for the other nodes", "error", err)
		k.memory = memory{}
	}
	k.owners = map[string]string{}
	maps.Copy(k.owners, k.memory.Owners)
	s := &snapshot{translated: k.memory.Translated}
	for id, m := range k.memory.Addresses {
		s.setHolders(id, m.Holder, m.Former)
	}
	k.snapshot.Store(s)
}

// save writes the memory if it has changed.
func (k *Keeper) save() {
	now := make(map[string]election.Memory, len(k.addresses))
	for id, a := range k.addresses {
		m := a.election.Memory()
		m.Former = a.shown.former // none with a command
		now[id] = m
	}
	translated := k.snapshot.Load().translated
	if maps.Equal(now, k.memory.Addresses) && maps.Equal(k.owners, k.memory.Owners) && maps.Equal(translated, k.memory.Translated) {
		return
	}
	if k.memory = (memory{Addresses: now, Owners: maps.Clone(k.owners), Translated: translated}); k.cfg.File == "" {
		return
	}
	b, _ := json.Marshal(k.memory) // it has only plain values
	if err := durable.Replace(k.cfg.File, b); err != nil {
		k.cfg.Log.Warn("can't save the holders of floating addresses", "error", err)
	}
}
