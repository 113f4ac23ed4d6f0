// Package backups has the nodes make backups at their times, and answers the calls about them.
package backups

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/jobs"
	"github.com/shoalnet/shoal/internal/feature/volumes/restic"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	lookEvery = 250 * time.Millisecond
	// maxRunning bounds the repositories that are written to at once. Each takes one backup at a time.
	maxRunning = 4
	// A backup that has failed is repeated after a time that doubles between these.
	firstRetry, longestRetry = time.Minute, time.Hour
	// overdueAfter is how long after its successor's time a backup may still be waiting or running.
	overdueAfter = time.Hour
)

// Config is what Backups needs besides its host.
type Config struct {
	Self string // ID of the manager's node
	// Dial returns a client of a node, by its ID.
	Dial func(node string) rpc.NodeClient
	// Snapshot returns the managers' state, as 'shoal snapshot save' writes it.
	Snapshot func(context.Context) ([]byte, error)
}

// Backups is the part of a manager.
type Backups struct {
	h   *leader.Host
	cfg Config
}

var _ leader.Runner = (*Backups)(nil)

// New returns Backups.
func New(h *leader.Host, cfg Config) *Backups { return &Backups{h, cfg} }

// subject is a volume with backups, or the managers' state.
type subject struct {
	spec.Backup
	volume  string // empty: the managers' state
	service string // name
	node    string // ID of the node with the volume; empty: none has it yet
}

func subjects(st *state.State) (out []subject) {
	if b := st.Backups().Managers; b.On() {
		out = append(out, subject{Backup: b})
	}
	for _, one := range st.VolumeSettings() {
		next, last := subject{one.Backup, one.Name, one.Service, one.Node}, len(out)-1
		switch {
		case !one.Backup.On():
		case last < 0 || out[last].volume != one.Name:
			out = append(out, next)
		case out[last].node == "":
			out[last] = next
		}
	}
	return out
}

func (s subject) times() (jobs.Times, error) { return jobs.Parse(s.Times(), "") }

// next returns the first time of the schedule after one in Unix milliseconds. It is far away if there is none.
func (s subject) next(after int64) time.Time {
	if times, err := s.times(); err == nil {
		if next := times.Next(time.UnixMilli(after)); !next.IsZero() {
			return next
		}
	}
	return time.Now().AddDate(100, 0, 0)
}

// List returns the status of all backups, and the warnings about them.
func List(st *state.State) (all []*shoalv1.BackupStatus, warnings []state.VolumeWarning) {
	for _, s := range subjects(st) {
		r := st.Backups().Record(s.volume)
		next := s.next(cmp.Or(r.Passed, time.Now().UnixMilli()))
		all = append(all, &shoalv1.BackupStatus{
			Volume: s.volume, Backup: api.Backup(s.Backup), SavedMs: r.Saved, Snapshot: r.Snapshot, Failure: r.Failure,
			Answered: int32(r.Answered), NextMs: next.UnixMilli(),
		})
		w := state.VolumeWarning{Kind: spec.VolumeBackup, Volume: s.volume, Service: s.service, Node: s.node}
		w.Hint = "mend that, and run " + advice.RunBackup.For(cmp.Or(s.volume, "--managers"))
		switch {
		case r.Failure != "":
			w.Message = fmt.Sprintf("the backup of %s has failed: %s", spec.BackupSubject(s.volume), r.Failure)
		case time.Since(s.next(next.UnixMilli())) > overdueAfter:
			w.Message = fmt.Sprintf("the backup of %s for %s has not ended", spec.BackupSubject(s.volume), next.UTC().Format(time.RFC3339))
			w.Hint = "look for a restic that hangs on its node, or make backups less often"
		default:
			continue
		}
		warnings = append(warnings, w)
	}
	return all, warnings
}

// schedule is the state of one term's loop.
type schedule struct {
	*Backups
	wg sync.WaitGroup

	mu      sync.Mutex
	busy    map[string]string // the volume that is being saved, by the repository
	retries map[subject]retry
	nodes   map[string]string // where each volume was last seen
}

type retry struct {
	at   time.Time
	wait time.Duration
}

// Lead implements [leader.Runner]. A backup that a change of the leader has cut off is made again.
func (b *Backups) Lead(ctx context.Context) {
	s := &schedule{Backups: b, busy: map[string]string{}, retries: map[subject]retry{}, nodes: map[string]string{}}
	defer s.wg.Wait()
	for wait := lookEvery; sleep.For(ctx, wait); {
		var changes []state.ChangeBackups
		began := time.Now()
		s.mu.Lock() // first, so that the state has the record of each backup that has ended
		b.h.Read(func(st *state.State) { changes = s.look(ctx, st) })
		s.mu.Unlock()
		wait = max(lookEvery, 50*time.Since(began)) // in a large cluster
		for _, c := range changes {
			_, _ = b.h.Propose(ctx, state.Command{ChangeBackups: &c}) // the next look repeats it
		}
	}
}

// look begins the backups that are due, and returns the changes that the records need. s.mu is held.
func (s *schedule) look(ctx context.Context, st *state.State) (changes []state.ChangeBackups) {
	all, now := subjects(st), time.Now()
	for _, r := range st.Backups().Records {
		if !slices.ContainsFunc(all, func(one subject) bool { return one.volume == r.Volume }) {
			changes = append(changes, state.ChangeBackups{Forget: &r.Volume})
			delete(s.nodes, r.Volume)
		}
	}
	for _, one := range all {
		r := st.Backups().Record(one.volume)
		if _, busy := s.busy[one.Repository]; busy || len(s.busy) >= maxRunning || st.Moving(one.volume) {
			continue
		}
		asked, due := r.Asked > r.Answered, !one.next(r.Passed).After(now)
		unborn := one.volume != "" && one.node == "" && !asked
		unset := r.Passed == 0 || r.Passed > now.Add(24*time.Hour).UnixMilli() // or the clock was set back
		if unset || due && unborn {
			r.Passed = now.UnixMilli()
			changes = append(changes, state.ChangeBackups{Note: &r})
			continue
		}
		again := r.Failure != "" && !unborn && now.After(s.retries[one].at)
		was := s.nodes[one.volume]
		s.nodes[one.volume] = one.node
		if save := asked || due || again; save || was != "" && was != one.node {
			s.busy[one.Repository] = one.volume
			s.wg.Go(func() { s.run(ctx, one, r, save) })
		}
	}
	return changes
}

// run makes a backup, and notes how that has ended. Without save it only tries the repository from a volume's new node.
func (s *schedule) run(ctx context.Context, one subject, r spec.BackupRecord, save bool) {
	var err error
	if save {
		r.Passed, r.Answered, r.Failure = time.Now().UnixMilli(), r.Asked, ""
		err = s.save(ctx, one, &r)
	} else {
		_, err = s.try(ctx, one.node, "check", one.Backup)
	}
	if err != nil && ctx.Err() == nil {
		r.Failure = leader.Cut(err.Error(), leader.MaxSaid)
		s.h.Log.Warn("a backup has failed", "of", spec.BackupSubject(one.volume), "error", err)
	}
	if ctx.Err() == nil {
		_, _ = s.h.Propose(ctx, state.Command{ChangeBackups: &state.ChangeBackups{Note: &r}}) // or it is made again
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.busy, one.Repository)
	if wait := min(max(2*s.retries[one].wait, firstRetry), longestRetry); err != nil {
		s.retries[one] = retry{time.Now().Add(wait), wait}
	} else {
		delete(s.retries, one)
	}
}

// save makes a backup, and notes it in a record.
func (b *Backups) save(ctx context.Context, one subject, r *spec.BackupRecord) error {
	req, err := b.request("save", one.volume, one.Backup)
	if err != nil {
		return err
	}
	var resp *shoalv1.ResticResponse
	req.Keep = one.Keep
	switch {
	case one.volume == "":
		resp, err = b.saveManagers(ctx, req)
	case one.node == "":
		err = errors.New("no replica has written to it yet")
	default:
		resp, err = b.call(ctx, one.node, req)
	}
	for _, saved := range resp.GetBackups() {
		r.Saved, r.Snapshot = r.Passed, leader.Clip(saved.GetId(), leader.MaxWord)
	}
	if why := resp.GetUnforgotten(); why != "" {
		return fmt.Errorf("it was saved, but old backups can't be removed: %s", why)
	}
	return err
}

func (b *Backups) saveManagers(ctx context.Context, req *shoalv1.ResticRequest) (*shoalv1.ResticResponse, error) {
	snapshot, err := b.cfg.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	resp, err := restic.Of(req, "").SaveAndForget(ctx, req, func(_ context.Context, w io.Writer) error {
		_, err := io.Copy(w, bytes.NewReader(snapshot))
		return err
	})
	return resp, b.on(b.cfg.Self, err)
}

// request returns a request for a repository, with its secret.
func (b *Backups) request(action, volume string, to spec.Backup) (req *shoalv1.ResticRequest, err error) {
	b.h.Read(func(st *state.State) {
		var secret spec.Blob
		if secret, err = st.Blob(spec.KindSecret, to.Secret); err != nil || secret.Name != to.Secret {
			err = fmt.Errorf("there is no secret %s: create it with %s", to.Secret, advice.CreateBlob.For(spec.KindSecret, to.Secret))
		}
		cluster, _ := st.Cluster()
		req = &shoalv1.ResticRequest{Action: action, Repository: to.Repository, Secret: secret.Data, Volume: volume, Cluster: cluster.ID}
	})
	return req, err
}

// call has a node run restic. Its error names the node.
func (b *Backups) call(ctx context.Context, node string, req *shoalv1.ResticRequest) (*shoalv1.ResticResponse, error) {
	var err error
	b.h.Read(func(st *state.State) {
		n, _ := st.NodeByID(node)
		if away := st.Away(node); away != "" {
			err = fmt.Errorf("its node %s %s", n.Name, away)
		} else if n.Level < levels.V1_2 {
			err = fmt.Errorf("%s runs an older version: upgrade Shoal there", n.Name)
		}
	})
	if err != nil {
		return nil, err
	}
	resp, err := b.cfg.Dial(node).Restic(ctx, req)
	if failed, ok := errors.AsType[*connect.Error](err); ok {
		err = failed.Unwrap()
	}
	return resp, b.on(node, err)
}

// on adds the name of a node to an error. It returns nil for nil.
func (b *Backups) on(node string, err error) error {
	if err == nil {
		return nil
	}
	var n spec.Node
	b.h.Read(func(st *state.State) { n, _ = st.NodeByID(node) })
	return fmt.Errorf("on %s: %w", n.Name, err)
}
