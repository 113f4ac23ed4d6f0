package agent

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/model/managerfiles"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/peer"
)

// parked is the hidden cluster of a node on its own, during a join. If that fails, the node returns to it with its containers.
type parked struct {
	ident   identity.Identity
	creds   *peer.Credentials
	moved   []string // the files that are in parkedDir now, by their usual paths
	cleared bool     // all have moved, so a manager's files at these paths are the other cluster's
}

func (a *Agent) parkedDir() string { return filepath.Join(a.cfg.DataDir, "before-join") }

func (a *Agent) removeParked() error { return os.RemoveAll(a.parkedDir()) }

// park moves the stopped manager's files aside, and removes the cluster's other files.
func (a *Agent) park(p *parked) error {
	if err := errors.Join(a.removeParked(), os.Mkdir(a.parkedDir(), 0o700)); err != nil {
		return err
	}
	for _, path := range []string{managerfiles.Mark(a.cfg.DataDir), control.RaftDir(a.cfg.DataDir)} {
		err := os.Rename(path, filepath.Join(a.parkedDir(), filepath.Base(path)))
		if err == nil {
			p.moved = append(p.moved, path)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	p.cleared = true
	return a.removeClusterFiles()
}

// unpark starts the hidden cluster again. No member runs, and a.mu is held.
func (a *Agent) unpark(ctx context.Context, p *parked) error {
	select {
	case <-a.evict: // by the cluster that the node has just left
	default:
	}
	var errs []error
	if p.cleared {
		errs = append(errs, a.removeClusterFiles())
	}
	for _, path := range p.moved {
		errs = append(errs, os.Rename(filepath.Join(a.parkedDir(), filepath.Base(path)), path))
	}
	a.setIdentity(&p.ident)
	errs = append(errs, p.creds.Save(peer.Path(a.cfg.DataDir)), p.ident.Save(a.cfg.DataDir))
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return errors.Join(a.resume(ctx, nil), a.removeParked())
}
