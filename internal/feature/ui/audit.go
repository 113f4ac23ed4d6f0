package ui

import (
	"context"
	"net/http"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

type auditRow struct {
	At     int64  `json:"at"`
	User   string `json:"user"`
	Source string `json:"source,omitempty"`
	Via    string `json:"via,omitempty"`
	Node   string `json:"node,omitempty"`
	Action string `json:"action"`
	Object string `json:"object,omitempty"`
	Stack  string `json:"stack,omitempty"`
	Detail string `json:"detail,omitempty"`
	Result string `json:"result"`
	Reason string `json:"reason,omitempty"`
}

// audit answers with the newest entries of the audit log that match a search.
func (s *Server) audit(w http.ResponseWriter, r *http.Request, ses *session) error {
	if ses.scope != Full {
		return denied("the read-only token doesn't show the audit log: use 'shoal token ui --personal'")
	}
	all, err := s.audits.get(s.ctx, "", s.readAudit)
	if err != nil {
		return err
	}
	return reply(w, matching(r, all, func(e auditRow) []string {
		return []string{e.User, e.Source, e.Via, e.Node, e.Action, e.Object, e.Stack, e.Detail, e.Result, e.Reason}
	}))
}

func (s *Server) readAudit(ctx context.Context) (rows []auditRow, keep time.Duration, err error) {
	resp, err := s.cfg.Client.Control.ListAudit(ctx, &shoalv1.ListAuditRequest{})
	if err != nil {
		return nil, 0, err
	}
	for _, e := range slices.Backward(resp.GetEntries()) {
		rows = append(rows, auditRow{
			At: e.GetAtMs(), User: e.GetUser(), Source: e.GetSource(), Via: e.GetVia(), Node: e.GetNode(),
			Action: e.GetAction(), Object: e.GetObject(), Stack: e.GetStack(), Detail: e.GetDetail(),
			Result: e.GetResult(), Reason: e.GetReason(),
		})
	}
	return rows, time.Duration(len(rows)) * perObject, nil
}
