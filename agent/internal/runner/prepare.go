package runner

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shoalnet/shoal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// ErrNotGiven means that the managers refuse to give this node a secret or config.
var ErrNotGiven = errors.New("not assigned to this node")

// files are the contents of a task's secrets and configs. It waits for a manager to
// answer, as long as the task is wanted.
func (r *runner) files(ctx context.Context, t spec.Task) ([][]byte, error) {
	var ids []string
	for _, ref := range append(slices.Clone(t.Spec.Secrets), t.Spec.Configs...) {
		ids = append(ids, ref.ID)
	}
	if len(ids) == 0 {
		return nil, nil
	}
	said := false
	for wait := 20 * time.Millisecond; ; wait = min(2*wait, time.Second) {
		blobs, err := r.node.Blobs(ctx, ids)
		if err == nil {
			c, err := r.node.TemplateContext(t)
			if err != nil && slices.ContainsFunc(blobs, func(b spec.Blob) bool { return b.Templating != "" }) {
				return nil, err
			}
			return t.Spec.Files(blobs, c)
		}
		if errors.Is(err, ErrNotGiven) {
			return nil, err
		}
		if !said && wait > 500*time.Millisecond {
			r.state(spec.TaskPreparing, "waiting for a manager to give its secrets and configs: "+err.Error())
			said = true
		}
		r.waitUnless(ctx, wait)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if why := r.unwanted(); why != "" {
			return nil, errors.New(why)
		}
	}
}

// prepare fetches what the task needs, its image, for as long as it is wanted.
func (r *runner) prepare(ctx context.Context, t *runtime.Task) error {
	if t.Executor == "" && !t.Spec.Owner.Foreign() {
		return nil
	}
	pctx, cancel := context.WithCancel(ctx)
	defer cancel()
	progress := make(chan string, 1)
	type result struct {
		spec spec.TaskSpec
		err  error
	}
	done := make(chan result, 1)
	go func() { // ends with pctx
		s, err := r.rt.Prepare(pctx, *t, func(s string) {
			select {
			case <-progress:
			default:
			}
			select {
			case progress <- s:
			default:
			}
		})
		done <- result{s, err}
	}()
	var told time.Time
	said := ""
	for {
		select {
		case res := <-done:
			t.Spec = res.spec
			return res.err
		case <-r.wake:
			if r.unwanted() != "" {
				cancel()
			}
		case s := <-progress:
			// Each word of it goes through raft.
			if s != said && time.Since(told) >= progressEvery {
				r.state(spec.TaskPreparing, s)
				said, told = s, time.Now()
			}
		}
	}
}

// progressEvery is how often the managers are told of a pull's progress.
const progressEvery = 2 * time.Second

// netns is the name of the task's namespace; empty for one on the network host.
func (r *runner) netns(t spec.Task) string {
	if t.Spec.NetworkOf != "" {
		return "" // it has another's: see share
	}
	for _, a := range t.Attachments {
		if n, ok := r.node.Network(a.Network); ok && n.Driver == spec.DriverHost {
			return ""
		}
	}
	return spec.TaskNetns(r.cfg.Instance, t)
}
