package identity

import (
	"reflect"
	"sync"
	"time"
)

// Keeper guards the identity of a node in a cluster, whose name, number, role and managers may change, and keeps
// node.json up to date.
type Keeper struct {
	dataDir string
	saved   func(error)
	writing sync.Mutex // one writer of the file at a time
	saves   sync.WaitGroup

	mu sync.Mutex
	id *Identity
	// queued is closed when the write has ended that waits for its turn. nil: none waits.
	queued chan struct{}
}

// savePatience is how long Update waits for the disk. Its callers include the stream of assignments.
const savePatience = time.Second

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
		k.saveSoon()
	}
	return changed
}

// saveSoon has node.json written, and waits for that unless the disk stalls. One write serves all who wait for their turn.
func (k *Keeper) saveSoon() {
	k.mu.Lock()
	saved := k.queued
	if saved == nil {
		saved = make(chan struct{})
		k.queued = saved
		k.saves.Go(func() {
			defer close(saved)
			k.Save()
		})
	}
	k.mu.Unlock()
	select {
	case <-saved:
	case <-time.After(savePatience):
	}
}

// Wait returns when the writes of Update have ended. No Update may run meanwhile.
func (k *Keeper) Wait() { k.saves.Wait() }

// Save writes node.json.
func (k *Keeper) Save() {
	k.writing.Lock()
	defer k.writing.Unlock()
	k.mu.Lock()
	id := *k.id
	k.queued = nil
	k.mu.Unlock()
	k.saved(id.Save(k.dataDir))
}
