package state

import (
	"cmp"
	"slices"

	"github.com/shoalnet/shoal/internal/model/notice"
)

// ChangeNotices creates or removes a receiver, or replaces the ledger. One of its fields is set.
type ChangeNotices struct {
	Create *notice.Receiver `json:"create,omitempty" level:"30"`
	Remove string           `json:"remove,omitempty" level:"30"` // name
	Ledger *notice.Ledger   `json:"ledger,omitempty" level:"30"`
}

// Notices is the part of the state for 'shoal notify'. Its lists are replaced, never changed, so readers may keep them.
type Notices struct {
	Receivers []notice.Receiver `json:"receivers,omitempty" level:"30"` // by name
	Ledger    notice.Ledger     `json:"ledger,omitzero" level:"30"`
}

// Notices returns the receivers, and what they were told.
func (s *State) Notices() Notices { return s.notices }

// Receiver finds a receiver by its name.
func (n Notices) Receiver(name string) (notice.Receiver, error) {
	if i := slices.IndexFunc(n.Receivers, func(r notice.Receiver) bool { return r.Name == name }); i >= 0 {
		return n.Receivers[i], nil
	}
	return notice.Receiver{}, &NotFoundError{"receiver", name}
}

// Admit checks that a receiver can be created. exists is true if the same one is there already.
func (n Notices) Admit(r notice.Receiver) (exists bool, err error) {
	if err := r.Validate(); err != nil {
		return false, failf(ErrInvalid, "%w", err)
	}
	old, missing := n.Receiver(r.Name)
	switch {
	case missing == nil && old.Address == r.Address && old.Heartbeat == r.Heartbeat:
		return true, nil
	case missing == nil:
		return false, failf(ErrExists, "receiver %s exists already with other settings: remove it first, or choose another name", r.Name)
	case len(n.Receivers) >= notice.MaxReceivers:
		return false, failf(ErrExhausted, "the cluster has %d receivers, which is the limit: remove one", notice.MaxReceivers)
	}
	return false, nil
}

func (n *Notices) change(c *ChangeNotices, env partEnv) error {
	switch {
	case c.Create != nil:
		if exists, err := n.Admit(*c.Create); exists || err != nil {
			return err
		}
		n.Receivers = append(slices.Clone(n.Receivers), *c.Create)
		slices.SortFunc(n.Receivers, func(a, b notice.Receiver) int { return cmp.Compare(a.Name, b.Name) })
		env.event("receiver", "create", c.Create.Name, c.Create.Name)
	case c.Ledger != nil:
		n.Ledger = c.Ledger.For(n.Receivers)
	default:
		if _, err := n.Receiver(c.Remove); err != nil {
			return err
		}
		n.Receivers = slices.DeleteFunc(slices.Clone(n.Receivers), func(r notice.Receiver) bool { return r.Name == c.Remove })
		n.Ledger = n.Ledger.For(n.Receivers)
		env.event("receiver", "remove", c.Remove, c.Remove)
	}
	return nil
}
