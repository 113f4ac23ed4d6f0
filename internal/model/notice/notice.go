// Package notice has the stored values of 'shoal notify': who is told of problems, and what they were told.
package notice

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// Limits of receivers.
const (
	MaxReceivers = 32
	MaxAddress   = 4096 // bytes
	MinHeartbeat = 5 * time.Second
	MaxHeartbeat = 24 * time.Hour
)

// A Receiver gets messages about problems, or else heartbeats.
type Receiver struct {
	Name      string        `json:"name,omitempty" level:"30"`
	Address   string        `json:"address,omitempty" level:"30"`   // a URL, which is a secret
	Heartbeat time.Duration `json:"heartbeat,omitempty" level:"30"` // 0: it gets messages
	Created   int64         `json:"created,omitempty" level:"30"`   // Unix milliseconds
}

// Validate checks all but the form of the address.
func (r Receiver) Validate() error {
	outOfRange := r.Heartbeat < MinHeartbeat || r.Heartbeat > MaxHeartbeat
	switch {
	case r.Address == "" || len(r.Address) > MaxAddress:
		return fmt.Errorf("the address has %d bytes: use 1 to %d", len(r.Address), MaxAddress)
	case r.Heartbeat != 0 && outOfRange:
		return fmt.Errorf("a heartbeat every %s: use 5s to 24h", r.Heartbeat)
	}
	return spec.ValidateName("receiver", r.Name)
}

// Readers returns the names of the receivers that get messages.
func Readers(all []Receiver) (names []string) {
	for _, r := range all {
		if r.Heartbeat == 0 {
			names = append(names, r.Name)
		}
	}
	return names
}

// A Ledger is what one sender has told, and has yet to tell. The next leader continues it.
type Ledger struct {
	Incidents []Incident `json:"incidents,omitempty" level:"30"`
	Outbox    []Message  `json:"outbox,omitempty" level:"30"` // the oldest first
	Faults    []Fault    `json:"faults,omitempty" level:"30"`
}

// An Incident is a problem that has had its message. Times are Unix milliseconds.
type Incident struct {
	Key   string `json:"key,omitempty" level:"30"`
	Title string `json:"title,omitempty" level:"30"` // empty: its end has no message
	// Witness is the name of the only node that can tell whether the problem has ended.
	Witness string `json:"witness,omitempty" level:"30"`
	// Cause is the key of the incident whose message stands for this one, too.
	Cause string `json:"cause,omitempty" level:"30"`
	// Root is set if the incident can cause others.
	Root  bool  `json:"root,omitempty" level:"30"`
	Began int64 `json:"began,omitempty" level:"30"`
	// Ended is set while an incident that is over is remembered, because it may return.
	Ended int64 `json:"ended,omitempty" level:"30"`
	// Pause is the longest time for which the problem has gone before it returned.
	Pause time.Duration `json:"pause,omitempty" level:"30"`
}

// Values of Message.State.
const (
	Problem  = "problem"
	Resolved = "resolved"
	Test     = "test"
)

// A Message is plain text for people. Its title has one line.
type Message struct {
	ID    string   `json:"id,omitempty" level:"30"`
	State string   `json:"state,omitempty" level:"30"`
	Title string   `json:"title,omitempty" level:"30"`
	Text  string   `json:"text,omitempty" level:"30"`
	At    int64    `json:"at,omitempty" level:"30"` // Unix milliseconds
	To    []string `json:"to,omitempty" level:"30"` // the receivers that haven't taken it yet
}

// A Fault says why the last attempt to reach a receiver has failed.
type Fault struct {
	Receiver string `json:"receiver,omitempty" level:"30"`
	Error    string `json:"error,omitempty" level:"30"`
}

// Clone returns a deep copy.
func (l Ledger) Clone() Ledger {
	l.Incidents, l.Outbox, l.Faults = slices.Clone(l.Incidents), slices.Clone(l.Outbox), slices.Clone(l.Faults)
	for i := range l.Outbox {
		l.Outbox[i].To = slices.Clone(l.Outbox[i].To)
	}
	return l
}

// Waiting returns the messages that a receiver hasn't taken yet, the oldest first.
func (l Ledger) Waiting(receiver string) (out []Message) {
	for _, m := range l.Outbox {
		if slices.Contains(m.To, receiver) {
			out = append(out, m)
		}
	}
	return out
}

// Fault returns why the last attempt to reach a receiver has failed, or "".
func (l Ledger) Fault(receiver string) string {
	if i := slices.IndexFunc(l.Faults, func(f Fault) bool { return f.Receiver == receiver }); i >= 0 {
		return l.Faults[i].Error
	}
	return ""
}

// WithFault returns a copy in which a receiver has a fault, or none for "".
func (l Ledger) WithFault(receiver, text string) Ledger {
	l.Faults = slices.DeleteFunc(slices.Clone(l.Faults), func(f Fault) bool { return f.Receiver == receiver })
	if text != "" {
		l.Faults = append(l.Faults, Fault{receiver, text})
	}
	return l
}

// Without returns a copy that lacks the deliveries for which done is true.
func (l Ledger) Without(done func(m Message, receiver string) bool) Ledger {
	l = l.Clone()
	for i, m := range l.Outbox {
		l.Outbox[i].To = slices.DeleteFunc(m.To, func(receiver string) bool { return done(m, receiver) })
	}
	l.Outbox = slices.DeleteFunc(l.Outbox, func(m Message) bool { return len(m.To) == 0 })
	return l
}

// For returns a copy that has nothing for other receivers than some. Without readers, no incident counts as told.
func (l Ledger) For(receivers []Receiver) Ledger {
	gone := func(name string) bool {
		return !slices.ContainsFunc(receivers, func(r Receiver) bool { return r.Name == name })
	}
	l = l.Without(func(_ Message, receiver string) bool { return gone(receiver) })
	l.Faults = slices.DeleteFunc(l.Faults, func(f Fault) bool { return gone(f.Receiver) })
	if len(Readers(receivers)) == 0 {
		l.Incidents = nil
	}
	return l
}

// Equal reports whether two ledgers have the same content. A message changes only in its receivers.
func (l Ledger) Equal(o Ledger) bool {
	same := func(a, b Message) bool { return a.ID == b.ID && slices.Equal(a.To, b.To) }
	return slices.Equal(l.Incidents, o.Incidents) && slices.Equal(l.Faults, o.Faults) && slices.EqualFunc(l.Outbox, o.Outbox, same)
}
