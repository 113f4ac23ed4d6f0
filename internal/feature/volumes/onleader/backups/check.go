package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/feature/jobs"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	// maxChecked is how many nodes try a new repository. Another one does so when a volume comes to it.
	maxChecked = 16
	// checkTimeout leaves a node's own limit time to name the cause.
	checkTimeout = time.Minute
	maxNamed     = 3
)

// CheckTimes returns an error if a spec has a backup whose schedule can't be read.
func CheckTimes(sp spec.ServiceSpec) error {
	for _, v := range sp.Volumes {
		if _, err := jobs.Parse(v.Backup.Times(), ""); err != nil {
			return fmt.Errorf("backup of volume %s: %w", v.Name, err)
		}
	}
	return nil
}

// Check tries each repository that a service didn't have from the nodes that the service can run on. It creates one that
// doesn't exist.
func (b *Backups) Check(ctx context.Context, was, next spec.ServiceSpec) error {
	tried := slices.Clone(was.Volumes)
	for _, v := range next.Volumes {
		same := func(o spec.VolumeSettings) bool {
			return o.Backup.Repository == v.Backup.Repository && o.Backup.Secret == v.Backup.Secret
		}
		if !v.Backup.On() || v.Backup.Validate() != nil || slices.ContainsFunc(tried, same) { // the state refuses an invalid one
			continue
		}
		tried = append(tried, v)
		var nodes []spec.Node
		b.h.Read(func(st *state.State) {
			nodes = st.NodesFor(next)
			for _, c := range st.Data().Copies([]string{v.Name}) { // these come first
				if i := slices.IndexFunc(nodes, func(n spec.Node) bool { return n.ID == c.Node }); i > 0 && c.Home {
					nodes[0], nodes[i] = nodes[i], nodes[0]
				}
			}
		})
		if err := b.check(ctx, v.Name, v.Backup, nodes); err != nil {
			return err
		}
	}
	return nil
}

func (b *Backups) check(ctx context.Context, volume string, to spec.Backup, nodes []spec.Node) error {
	if len(nodes) == 0 {
		return nil
	}
	nodes = nodes[:min(len(nodes), maxChecked)]
	errs := make([]error, len(nodes))
	id, err := b.try(ctx, nodes[0].ID, "create", to)
	var wg sync.WaitGroup
	for i, n := range nodes {
		errs[0] = err
		if i == 0 || err != nil {
			continue
		}
		wg.Go(func() {
			var own string
			own, errs[i] = b.try(ctx, n.ID, "check", to)
			if errs[i] == nil && own != id {
				errs[i] = fmt.Errorf("%s has another repository there than %s", n.Name, nodes[0].Name)
			}
		})
	}
	wg.Wait()
	if errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil }); len(errs) == 0 {
		return nil
	}
	return refused(fmt.Errorf("can't save %s to %s: %w", spec.BackupSubject(volume), to.Repository, errors.Join(errs[:min(len(errs), maxNamed)]...)))
}

func refused(err error) error { return connect.NewError(connect.CodeFailedPrecondition, err) }

// try has a node check or create a repository, and returns its ID.
func (b *Backups) try(ctx context.Context, node, action string, to spec.Backup) (string, error) {
	req, err := b.request(action, "", to)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	resp, err := b.call(ctx, node, req)
	return resp.GetRepositoryId(), err
}
