package restic

import (
	"context"
	"io"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// Of returns the repository of a request.
func Of(req *shoalv1.ResticRequest, cacheDir string) Repository {
	return Repository{Address: req.GetRepository(), Secret: req.GetSecret(), Cluster: req.GetCluster(), CacheDir: cacheDir}
}

// Answer returns the answer that has some backups.
func Answer(all ...Backup) *shoalv1.ResticResponse {
	const shortID = 8
	resp := &shoalv1.ResticResponse{}
	for _, b := range all {
		resp.Backups = append(resp.Backups, &shoalv1.SavedBackup{Id: b.ID[:min(len(b.ID), shortID)], TimeMs: b.Time.UnixMilli(), Foreign: b.Foreign})
	}
	return resp
}

// SaveAndForget answers a request to save.
func (r Repository) SaveAndForget(ctx context.Context, req *shoalv1.ResticRequest, write func(context.Context, io.Writer) error,
) (*shoalv1.ResticResponse, error) {
	saved, err := r.Save(ctx, req.GetVolume(), write)
	if err != nil {
		return nil, err
	}
	resp := Answer(saved)
	if err := r.Forget(ctx, req.GetVolume(), req.GetKeep()); err != nil {
		resp.Unforgotten = err.Error()
	}
	return resp, nil
}
