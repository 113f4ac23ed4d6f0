package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/model/logsearch"
	"github.com/shoalnet/shoal/spec"
)

// Logs passes on the output of some services in order of time, also that of replicas that are gone. It notes from when the
// output is complete. With Follow it goes on with what comes, until all the services are removed.
func (c *Client) Logs(ctx context.Context, services []*shoalv1.Service, o LogOptions, s LogSink) error {
	pattern, err := logsearch.Compile(o.Pattern)
	if err != nil {
		return err
	}
	// The last lines are those of the tasks that the managers list.
	filtered := pattern != nil || !o.Since.IsZero()
	stored := o.Tail == 0 || o.Tail > 0 && filtered
	var after map[string]int64
	if stored {
		after, err = c.readLogs(ctx, services, o, s)
		if err != nil && !errors.Is(err, errOlderNode) {
			return err
		}
		if err == nil && !o.Follow {
			return nil
		}
	}
	line := s.Line
	s.Line = func(t *shoalv1.Task, m *shoalv1.LogsResponse) {
		if pattern.Match(m.GetLine()) {
			line(t, m)
		}
	}
	sink, release := o.inOrder(s)
	defer release()
	errs := make([]error, len(services))
	var wg sync.WaitGroup
	for i, v := range services {
		wg.Go(func() { errs[i] = c.serviceLogs(ctx, v.GetId(), v.GetSpec().GetName(), o, after, sink) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

var errOlderNode = errors.New("a node has version 1.1")

// nodeLogs is the answer of one node.
type nodeLogs struct {
	node    *shoalv1.NodeInfo
	stream  rpc.ServerStreamForClient[shoalv1.ReadLogsResponse]
	listed  map[string]*shoalv1.Task // by the managers, by name
	tasks   []*shoalv1.Task
	lines   []*shoalv1.ReadLogsResponse_Line
	last    map[string]int64 // by the task's ID
	dropped map[string]int64 // by the service's ID
	err     error
	end     context.CancelFunc // of the call
}

// logSilence is how long a node may send nothing. One that searches sends empty answers.
const logSilence = 15 * time.Second

// await runs a function that waits for the node, and ends the call if that stays silent.
func (n *nodeLogs) await(wait func() error) {
	timer := time.AfterFunc(logSilence, n.end)
	n.err = wait()
	if !timer.Stop() {
		n.err = connect.NewError(connect.CodeUnavailable, errors.New("it doesn't answer"))
	}
}

// fill receives until there is a line, or the answer has ended.
func (n *nodeLogs) fill() {
	for len(n.lines) == 0 && n.err == nil {
		more := false
		n.await(func() error {
			more = n.stream.Receive()
			return n.stream.Err()
		})
		if !more {
			return
		}
		m := n.stream.Msg()
		n.lines = m.GetLines()
		maps.Copy(n.dropped, m.GetDroppedNs())
		for _, from := range m.GetSources() {
			t := &shoalv1.Task{Name: from.GetName(), Service: from.GetService(), Node: n.node.GetId()}
			if parts := strings.Split(t.GetName(), "."); len(parts) > 2 {
				slot, _ := strconv.ParseInt(parts[len(parts)-2], 10, 32) // a global service has a node's ID there
				t.Id, t.Slot = parts[len(parts)-1], int32(slot)
			}
			n.tasks, n.last[t.GetId()] = append(n.tasks, cmp.Or(n.listed[t.GetName()], t)), from.GetLastNs()
		}
		if slices.ContainsFunc(n.lines, func(l *shoalv1.ReadLogsResponse_Line) bool { return int(l.GetSource()) >= len(n.tasks) }) {
			n.lines, n.err = nil, errors.New("its answer is damaged")
		}
	}
}

// readLogs passes on what the nodes have now, and returns the time of each task's last line by its ID.
func (c *Client) readLogs(ctx context.Context, services []*shoalv1.Service, o LogOptions, s LogSink) (map[string]int64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	all, err := c.askForLogs(ctx, services, o)
	defer func() {
		for _, n := range all {
			if n.stream != nil {
				_ = n.stream.Close() // it was only read
			}
		}
	}()
	if err != nil {
		return nil, err
	}
	hasLines := func(n *nodeLogs) bool { return len(n.lines) > 0 }
	open := slices.DeleteFunc(slices.Clone(all), func(n *nodeLogs) bool { return !hasLines(n) })
	for m := new(shoalv1.LogsResponse); len(open) > 0; {
		n := slices.MinFunc(open, func(a, b *nodeLogs) int { return cmp.Compare(a.lines[0].GetAtNs(), b.lines[0].GetAtNs()) })
		l := n.lines[0]
		m.AtNs, m.AtMs, m.Stderr, m.Line = l.GetAtNs(), l.GetAtNs()/1e6, l.GetStderr(), l.GetText()
		s.Line(n.tasks[l.GetSource()], m)
		n.lines = n.lines[1:]
		n.fill()
		if !hasLines(n) {
			open = slices.DeleteFunc(open, func(o *nodeLogs) bool { return o == n })
		}
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	last := map[string]int64{}
	for _, n := range all {
		maps.Copy(last, n.last)
	}
	return last, noteGaps(all, services, o, s)
}

// askForLogs returns each node's answer with its first lines.
func (c *Client) askForLogs(ctx context.Context, services []*shoalv1.Service, o LogOptions) (all []*nodeLogs, _ error) {
	nodes, _, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	req := &shoalv1.ReadLogsRequest{Tail: o.Tail, SinceNs: nanos(o.Since), UntilNs: nanos(o.Until), Pattern: o.Pattern}
	listed := map[string]*shoalv1.Task{}
	for _, v := range services {
		req.Services = append(req.Services, v.GetId())
		if !o.Details {
			continue
		}
		tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: v.GetId(), All: true})
		if err != nil {
			return nil, err
		}
		for _, t := range tasks {
			listed[t.GetName()] = t
		}
	}
	var wg sync.WaitGroup
	for _, node := range nodes {
		n := &nodeLogs{node: node, listed: listed, last: map[string]int64{}, dropped: map[string]int64{}}
		all = append(all, n)
		if node.GetStatus() == spec.NodeDown {
			n.err = connect.NewError(connect.CodeUnavailable, errors.New("it is down"))
			continue
		}
		var call context.Context
		call, n.end = context.WithCancel(rpc.OnNode(ctx, node.GetId())) // it ends with ctx at the latest
		wg.Go(func() {
			n.await(func() (err error) {
				n.stream, err = c.Node.ReadLogs(call, req)
				return err
			})
			n.fill()
		})
	}
	wg.Wait()
	for _, n := range all {
		switch code := connect.CodeOf(n.err); {
		case code == connect.CodeUnimplemented:
			return all, errOlderNode
		case code == connect.CodePermissionDenied, code == connect.CodeUnauthenticated:
			return all, n.err
		}
	}
	return all, nil
}

// noteGaps says which output is missing. It returns an error for a node that has answered, but couldn't read its files.
func noteGaps(all []*nodeLogs, services []*shoalv1.Service, o LogOptions, s LogSink) (failure error) {
	var silent []string
	for _, n := range all {
		if away(n.err) {
			silent = append(silent, n.node.GetName())
		} else if n.err != nil {
			failure = fmt.Errorf("the output on %s can't be read: %s", n.node.GetName(), Message(n.err))
		}
	}
	if len(silent) > 0 {
		s.Note(nil, "the output that is on "+spec.Few(silent)+" is missing, because that can't be reached")
	}
	for _, v := range services {
		if sp, _ := api.ToServiceSpec(v.GetSpec()); sp.Task.Log.Driver == spec.LogNone {
			s.Note(nil, "service "+sp.Name+": its log driver is none, so no output is kept")
		}
		dropped := int64(0)
		for _, n := range all {
			dropped = max(dropped, n.dropped[v.GetId()])
		}
		if dropped > 0 && dropped >= nanos(o.Since) {
			s.Note(nil, fmt.Sprintf("the output of %s is complete only from %s: the nodes have dropped older lines", v.GetSpec().GetName(),
				time.Unix(0, dropped).Add(time.Second).Truncate(time.Second).Format(time.RFC3339)))
		}
	}
	return failure
}
