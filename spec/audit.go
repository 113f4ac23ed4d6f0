package spec

import (
	"strings"

	"github.com/shoalnet/shoal/internal/base/printable"
)

// MaxAuditEntries is how many entries the audit log keeps.
const MaxAuditEntries = 10_000

// Results of audit entries.
const (
	AuditOK      = "ok"
	AuditFailed  = "failed"
	AuditRefused = "refused"
	AuditStarted = "started" // it goes on, or its node couldn't tell how it ended
)

// AuditEntry is one thing that somebody did or tried. It has no values of secrets, configs or variables.
type AuditEntry struct {
	ID string `json:"id,omitempty" level:"12"`
	At int64  `json:"at,omitempty" level:"12"` // Unix milliseconds
	// User is the name of a user, or unix:NAME, task:NAME, node:NAME or token:ui.
	User   string `json:"user,omitempty" level:"12"`
	Source string `json:"source,omitempty" level:"12"` // an address, or the name of a node
	Via    string `json:"via,omitempty" level:"12"`    // context, socket, docker, page or node
	Node   string `json:"node,omitempty" level:"12"`   // name of the node that carried it out; empty: the managers
	Action string `json:"action,omitempty" level:"12"`
	Object string `json:"object,omitempty" level:"12"`
	Stack  string `json:"stack,omitempty" level:"12"`
	Detail string `json:"detail,omitempty" level:"12"`
	Result string `json:"result,omitempty" level:"12"`
	Reason string `json:"reason,omitempty" level:"12"`
}

// Bytes of the texts of an entry.
const (
	maxAuditWord = 128
	maxAuditText = 400
)

// Clipped returns the entry with texts of bounded length, which a terminal shows as they are.
func (e AuditEntry) Clipped() AuditEntry {
	clip := func(s *string, most int) {
		*s = printable.Line((*s)[:min(len(*s), most+1)])
		if len(*s) > most {
			*s = strings.ToValidUTF8((*s)[:most-len("…")], "") + "…"
		}
	}
	for _, s := range []*string{&e.ID, &e.User, &e.Source, &e.Via, &e.Node, &e.Action, &e.Object, &e.Stack, &e.Result} {
		clip(s, maxAuditWord)
	}
	clip(&e.Detail, maxAuditText)
	clip(&e.Reason, maxAuditText)
	return e
}
