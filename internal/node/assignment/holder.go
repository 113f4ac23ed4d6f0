package assignment

import "sync"

// Holder has a node's newest assignment. Its zero value has none.
type Holder struct {
	mu    sync.Mutex
	a     *Assignment
	fresh bool
}

// Latest returns the newest assignment, or nil, and whether the managers have sent it since the agent started.
func (h *Holder) Latest() (a *Assignment, fresh bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.a, h.fresh
}

// Get returns the newest assignment, or nil.
func (h *Holder) Get() *Assignment {
	a, _ := h.Latest()
	return a
}

// Preset sets what the node knows before the managers send an assignment: its cache, or only the cluster's keys.
func (h *Holder) Preset(a *Assignment) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.a = a
}

// Take takes an assignment from the managers. It reports whether that is the first one, or lists other nodes.
func (h *Holder) Take(a *Assignment) (relisted bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if a.Trust == nil && h.a != nil {
		a.Trust = h.a.Trust
	}
	relisted = !h.fresh || !a.SameNodes(h.a.Plane())
	h.a, h.fresh = a, true
	return relisted
}
