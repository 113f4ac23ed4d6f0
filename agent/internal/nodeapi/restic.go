package nodeapi

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/feature/volumes/restic"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// resticPatience bounds what a user waits for. restic itself would try for many minutes.
const resticPatience = 20 * time.Second

var errNoAnswer = errors.New("the repository doesn't answer")

// Restic runs restic for the leader.
func (a *Server) Restic(ctx context.Context, req *shoalv1.ResticRequest) (*shoalv1.ResticResponse, error) {
	s, err := a.volumeStore()
	if err != nil {
		return nil, err
	}
	resp, err := a.restic(ctx, s, req)
	if inner, ok := errors.AsType[*connect.Error](err); ok {
		err = inner.Unwrap()
	}
	if err != nil {
		return nil, apierr.Precondition("%s", prose.Sendable(err))
	}
	return resp, nil
}

func (a *Server) restic(ctx context.Context, s *volume.Store, req *shoalv1.ResticRequest) (resp *shoalv1.ResticResponse, err error) {
	repo, resp := restic.Of(req, s.Dir+"-restic"), &shoalv1.ResticResponse{}
	brief, cancel := context.WithTimeoutCause(ctx, resticPatience, errNoAnswer)
	defer cancel()
	switch req.GetAction() {
	case "check":
		resp.RepositoryId, err = repo.ID(brief)
	case "create":
		resp.RepositoryId, err = repo.Create(brief)
	case "list":
		var all []restic.Backup
		all, err = repo.List(brief, req.GetVolume())
		resp = restic.Answer(all...)
	case "save":
		return repo.SaveAndForget(ctx, req, func(ctx context.Context, w io.Writer) error { return a.saveVolume(ctx, s, req.GetVolume(), w) })
	case "restore":
		found, err := repo.Find(brief, req.GetVolume(), req.GetSnapshot())
		if err := cmp.Or(spec.ValidateVolumeName(req.GetTo()), err); err != nil {
			return nil, err
		}
		return restic.Answer(found), repo.Restore(ctx, req.GetVolume(), found.ID, func(in io.Reader) error {
			return a.replaceVolume(ctx, s, req.GetTo(), in)
		})
	default:
		err = errors.ErrUnsupported
	}
	return resp, err
}

func (a *Server) saveVolume(ctx context.Context, s *volume.Store, name string, w io.Writer) error {
	export, err := a.export(ctx, s, name)
	if err != nil {
		return err
	}
	export.Note = func(text string) error {
		a.cfg.Log.Info("backup of a volume", "volume", name, "note", text)
		return nil
	}
	export.Warn = export.Note
	out := bufio.NewWriterSize(w, 256<<10)
	if err := export.Run(ctx, out); err != nil {
		return err
	}
	return out.Flush()
}
