package spec

import "slices"

// CutOff says that other nodes can't reach the tasks of a node that is ready. The leader derives it from the nodes'
// reports. Such a node gets replicas only if no other fits.
type CutOff struct {
	Since int64 `json:"since,omitempty" level:"15"` // Unix milliseconds
	Cause Cause `json:"cause,omitzero" level:"15"`
	// Networks has the IDs of those that it concerns. Without any, it concerns all overlay networks.
	Networks []string `json:"networks,omitempty" level:"15"`
	// Doubtful is set if the other end of a blocked path may be at fault instead.
	Doubtful bool `json:"doubtful,omitempty" level:"15"`
}

// Concerns reports whether the node's tasks on a network are cut off.
func (c *CutOff) Concerns(n Network) bool {
	return c != nil && (len(c.Networks) == 0 && n.Driver == DriverOverlay || slices.Contains(c.Networks, n.ID))
}

// Same reports whether two say the same, but for their times. Either may be nil.
func (c *CutOff) Same(o *CutOff) bool {
	if c == nil || o == nil {
		return c == o
	}
	return c.Cause == o.Cause && c.Doubtful == o.Doubtful && slices.Equal(c.Networks, o.Networks)
}

// Clone returns a deep copy, or nil of nil.
func (c *CutOff) Clone() *CutOff {
	if c == nil {
		return nil
	}
	out := *c
	out.Networks = slices.Clone(c.Networks)
	return &out
}
