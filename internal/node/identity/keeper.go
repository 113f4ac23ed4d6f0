package identity

import (
	"reflect"
	"sync"
)

// Keeper guards the identity of a node in a cluster, whose name, number, role and managers may change, and keeps
// node.json up to date.
type Keeper struct {
	dataDir string
	saved   func(error)
	writing sync.Mutex // one writer of the file at a time

	mu sync.Mutex
	id *Identity
}

// NewKeeper returns the Keeper of id. The caller may still complete id until the node starts. saved gets the result
// of each write.
func NewKeeper(id *Identity, dataDir string, saved func(error)) *Keeper {
	return &Keeper{id: id, dataDir: dataDir, saved: saved}
}

// Get returns the identity as it is now.
func (k *Keeper) Get() Identity {
	k.mu.Lock()
	defer k.mu.Unlock()
	return *k.id
}

// Update applies a change, and saves the identity if it differs afterwards. It reports whether it does. change
// replaces slices instead of changing their elements.
func (k *Keeper) Update(change func(*Identity)) bool {
	k.mu.Lock()
	was := *k.id
	change(k.id)
	changed := !reflect.DeepEqual(was, *k.id)
	k.mu.Unlock()
	if changed {
		k.Save()
	}
	return changed
}

// Save writes node.json.
func (k *Keeper) Save() {
	k.writing.Lock()
	defer k.writing.Unlock()
	id := k.Get()
	k.saved(id.Save(k.dataDir))
}
