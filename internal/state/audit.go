package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// RecordAudit adds entries to the audit log. One whose ID is there already only gives that its result.
type RecordAudit struct {
	Entries []AuditRecord `json:"entries,omitempty" level:"12"`
}

// AuditRecord is an entry as the managers keep it.
type AuditRecord struct {
	Entry spec.AuditEntry `json:"entry,omitzero" level:"12"`
	// Account is whose share of the log the entry takes: see auditLog.
	Account string `json:"account,omitempty" level:"12"`
	Seq     uint64 `json:"seq,omitempty" level:"12"` // set when it is added
}

// auditLog keeps spec.MaxAuditEntries. Above that, the account with the most entries loses its oldest one. So nobody
// can push out what others did, unless they did more.
type auditLog struct {
	accounts map[string][]*AuditRecord // oldest first
	byID     map[string]*AuditRecord
	seq      uint64
}

func newAuditLog() auditLog {
	return auditLog{accounts: map[string][]*AuditRecord{}, byID: map[string]*AuditRecord{}}
}

func (l *auditLog) add(r AuditRecord) {
	if old := l.byID[r.Entry.ID]; old != nil {
		old.Entry.Result, old.Entry.Reason = r.Entry.Result, r.Entry.Reason
		return
	}
	l.seq++
	r.Seq = l.seq
	l.put(&r)
	if len(l.byID) <= spec.MaxAuditEntries {
		return
	}
	var most []*AuditRecord
	for _, list := range l.accounts {
		if len(list) > len(most) || len(list) == len(most) && list[0].Seq < most[0].Seq {
			most = list
		}
	}
	oldest := most[0]
	delete(l.byID, oldest.Entry.ID)
	if most[0] = nil; len(most) == 1 {
		delete(l.accounts, oldest.Account)
	} else {
		l.accounts[oldest.Account] = most[1:]
	}
}

func (l *auditLog) put(r *AuditRecord) {
	l.byID[r.Entry.ID] = r
	l.accounts[r.Account] = append(l.accounts[r.Account], r)
}

// snapshot returns all records in the order in which they were added.
func (l *auditLog) snapshot() (out []AuditRecord) {
	for _, r := range l.byID {
		out = append(out, *r)
	}
	slices.SortFunc(out, func(a, b AuditRecord) int { return cmp.Compare(a.Seq, b.Seq) })
	return out
}

func (l *auditLog) restore(records []AuditRecord) error {
	for _, r := range records {
		if r.Seq <= l.seq || l.byID[r.Entry.ID] != nil {
			return fmt.Errorf("audit entry %s is duplicated or out of order", r.Entry.ID)
		}
		l.seq = r.Seq
		l.put(&r)
	}
	return nil
}

// Audit returns the entries of the audit log, oldest first.
func (s *State) Audit() (out []spec.AuditEntry) {
	for _, r := range s.audit.snapshot() {
		out = append(out, r.Entry)
	}
	slices.SortStableFunc(out, func(a, b spec.AuditEntry) int { return cmp.Compare(a.At, b.At) })
	return out
}

// AuditEntry returns the entry of an ID.
func (s *State) AuditEntry(id string) (spec.AuditEntry, bool) {
	if r := s.audit.byID[id]; r != nil {
		return r.Entry, true
	}
	return spec.AuditEntry{}, false
}

func (s *State) recordAudit(c *RecordAudit) Result {
	for _, r := range c.Entries {
		// The node learns the names in an archive of images only after the call has begun.
		if old := s.audit.byID[r.Entry.ID]; old != nil && old.Entry.Object == "" && s.rules >= levels.V0_4 {
			old.Entry.Object, old.Entry.Stack = r.Entry.Object, r.Entry.Stack
		}
		s.audit.add(r)
	}
	return Result{}
}

// auditCommand records a command with its outcome. The text of an error is left out, because it may quote a variable.
func (s *State) auditCommand(r AuditRecord, err error) {
	r.Entry.Result, r.Entry.Reason = spec.AuditOK, ""
	if err != nil {
		r.Entry.Result, r.Entry.Reason = spec.AuditFailed, "invalid argument"
	}
	for _, k := range []struct {
		kind   error
		reason string
	}{
		{ErrNotFound, "not found"}, {ErrExists, "already exists"}, {ErrInUse, "in use"},
		{ErrExhausted, "resource exhausted"}, {ErrConflict, "changed in the meantime"}, {ErrLevel, "needs an upgrade"},
	} {
		if errors.Is(err, k.kind) {
			r.Entry.Reason = k.reason
		}
	}
	s.audit.add(r)
}
