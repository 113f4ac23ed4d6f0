package ui

import (
	"context"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
)

const (
	maxLine   = 8 << 10 // bytes of a line of output
	tailLines = 100     // of each replica, from before the page was opened
	// Lines are sent in batches. A service that writes more loses the oldest lines of a batch.
	batchEvery = 250 * time.Millisecond
	batchLines = 1000
)

// logLine is a line of a replica's output, or a note about the output.
type logLine struct {
	Task   string `json:"task,omitempty"`
	At     int64  `json:"at,omitempty"`
	Stderr bool   `json:"stderr,omitempty"`
	Note   bool   `json:"note,omitempty"`
	Text   string `json:"text"`
}

// batch collects the newest lines.
type batch struct {
	mu    sync.Mutex
	lines []logLine
}

func (b *batch) add(l logLine) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lines = append(b.lines, l); len(b.lines) > batchLines {
		b.lines = b.lines[1:]
	}
}

func (b *batch) take() (lines []logLine) {
	b.mu.Lock()
	defer b.mu.Unlock()
	lines, b.lines = b.lines, nil
	return lines
}

// replicaNamer returns a function that names tasks, for one caller at a time. It reads the nodes'
// names when it first meets a node.
func (s *Server) replicaNamer(ctx context.Context) func(*shoalv1.Task) string {
	nodes := client.Names{}
	return func(t *shoalv1.Task) string {
		if t == nil {
			return ""
		}
		if _, met := nodes[t.Node]; !met && strings.HasSuffix(problems.ShortName(t), "."+t.Node) {
			nodes[t.Node] = ""
			ctx, cancel := context.WithTimeout(ctx, leaderWait)
			defer cancel()
			_, names, _ := s.cfg.Client.Nodes(ctx) // without them, the ID has to do
			maps.Copy(nodes, names)
		}
		return problems.ReplicaName(t, nodes)
	}
}

// logs streams the output of all replicas of a service.
func (s *Server) logs(w http.ResponseWriter, r *http.Request, _ *session) error {
	svc, err := s.serviceByID(r.Context(), r.PathValue("id"))
	if err != nil {
		return err
	}
	if !s.mayReadLogs(svc) {
		return denied("your role doesn't allow this service's logs: ask an admin for its stack")
	}
	ctx, cancel := context.WithCancel(r.Context())
	var pending batch
	over := make(chan struct{})
	defer func() { cancel(); <-over }()
	go func() {
		defer close(over)
		name := s.replicaNamer(ctx)
		note := func(t *shoalv1.Task, text string) {
			pending.add(logLine{Task: name(t), At: time.Now().UnixMilli(), Note: true, Text: text})
		}
		line := func(t *shoalv1.Task, m *shoalv1.LogsResponse) {
			text := strings.TrimRight(string(m.Line[:min(len(m.Line), maxLine)]), "\r\n")
			pending.add(logLine{Task: name(t), At: m.AtNs / 1e6, Stderr: m.Stderr, Text: text})
		}
		options := client.LogOptions{Follow: true, Tail: tailLines}
		if err := s.cfg.Client.ServiceLogs(ctx, svc.Id, svc.GetSpec().GetName(), options, client.LogSink{Line: line, Note: note}); err != nil {
			note(nil, client.Message(err))
		}
	}()
	s.pump(w, r, batchEvery, over, func() (any, bool) {
		lines := pending.take()
		return lines, lines != nil
	})
	return nil
}
