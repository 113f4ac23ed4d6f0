package ui

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
	"github.com/shoalnet/shoal/spec"
)

const (
	maxLine   = 8 << 10 // bytes of a line of output
	tailLines = 1000    // of each replica, from before the page was opened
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
	Run    string `json:"run,omitempty"` // ID of a job's task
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
			l := logLine{Task: name(t), At: m.GetAtNs() / 1e6, Stderr: m.GetStderr(), Text: plainLine(m.GetLine())}
			if (spec.ServiceSpec{Mode: svc.GetSpec().GetMode()}).Job() {
				l.Run = t.GetId()
			}
			pending.add(l)
		}
		options := client.LogOptions{Follow: true, Tail: tailLines}
		if text := r.URL.Query().Get("search"); text != "" {
			options.Pattern = "(?i)" + regexp.QuoteMeta(text)
		}
		if err := s.cfg.Client.Logs(ctx, []*shoalv1.Service{svc}, options, client.LogSink{Line: line, Note: note}); err != nil {
			note(nil, client.Message(err))
		}
	}()
	s.pump(w, r, batchEvery, over, func() (any, bool) {
		lines := pending.take()
		return lines, lines != nil
	})
	return nil
}

// terminalCodes are the sequences that move a terminal's cursor, or set its colours, title or characters.
var terminalCodes = regexp.MustCompile(`\x1b(\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)?|[ -/]*[0-~])`)

// plainLine returns what a terminal would leave of a line, and marks one that is too long.
func plainLine(line []byte) string {
	more := ""
	if len(line) > maxLine {
		line, more = line[:maxLine], fmt.Sprintf(" … (%d more bytes)", len(line)-maxLine)
	}
	text := strings.TrimRight(terminalCodes.ReplaceAllString(strings.ToValidUTF8(string(line), ""), ""), "\r\n")
	return printable.Except(text[strings.LastIndexByte(text, '\r')+1:], "\t") + more
}
