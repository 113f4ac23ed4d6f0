package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// SetManagersBackup sets or ends the backups of the managers' state.
func (b *Backups) SetManagersBackup(ctx context.Context, req *shoalv1.SetManagersBackupRequest) (*shoalv1.SetManagersBackupResponse, error) {
	next := subject{Backup: api.ToBackup(req.GetBackup())}
	if _, err := next.times(); cmp.Or(next.Validate(), err) != nil {
		return nil, leader.Invalid(cmp.Or(next.Validate(), err))
	}
	var managers []spec.Node
	err := b.h.Answer(func(st *state.State) error {
		if next.On() {
			managers = st.NodesFor(spec.ServiceSpec{Constraints: []string{"node.role==manager"}})
		}
		return nil
	})
	if err = cmp.Or(err, b.check(ctx, "", next.Backup, managers)); err == nil {
		_, err = b.h.Propose(ctx, state.Command{ChangeBackups: &state.ChangeBackups{Managers: &next.Backup}})
	}
	if err != nil {
		return nil, err
	}
	return &shoalv1.SetManagersBackupResponse{}, nil
}

// find returns a subject. from, if it is set, takes the place of its settings, which it then needn't have.
func (b *Backups) find(volume string, from *shoalv1.Backup) (one subject, err error) {
	if err := b.h.Verify(); err != nil {
		return one, err
	}
	b.h.Read(func(st *state.State) {
		all := subjects(st)
		if i := slices.IndexFunc(all, func(s subject) bool { return s.volume == volume }); i >= 0 {
			one = all[i]
		}
		one.volume = volume
		if st.Away(one.node) != "" {
			one.node = b.cfg.Self
		}
	})
	if from != nil {
		one.Backup = api.ToBackup(from)
	}
	if volume != "" {
		err = spec.ValidateVolumeName(volume)
	}
	switch err = cmp.Or(err, one.Validate()); {
	case err != nil:
		return one, leader.Invalid(err)
	case !one.On():
		return one, refused(fmt.Errorf("%s has no backups: see 'shoal backup set --help'", spec.BackupSubject(volume)))
	}
	return one, nil
}

// RunBackup asks for a backup now.
func (b *Backups) RunBackup(ctx context.Context, req *shoalv1.RunBackupRequest) (*shoalv1.RunBackupResponse, error) {
	one, err := b.find(req.GetVolume(), nil)
	if err == nil {
		_, err = b.h.Propose(ctx, state.Command{ChangeBackups: &state.ChangeBackups{Ask: &one.volume}})
	}
	if err != nil {
		return nil, err
	}
	resp := &shoalv1.RunBackupResponse{}
	b.h.Read(func(st *state.State) { resp.Asked = int32(st.Backups().Record(one.volume).Asked) })
	return resp, nil
}

// ListBackups returns what a repository has of a volume, or of the managers' state.
func (b *Backups) ListBackups(ctx context.Context, req *shoalv1.ListBackupsRequest) (*shoalv1.ListBackupsResponse, error) {
	one, err := b.find(req.GetVolume(), req.GetFrom())
	if err != nil {
		return nil, err
	}
	list, err := b.request("list", one.volume, one.Backup)
	var resp *shoalv1.ResticResponse
	if err == nil {
		resp, err = b.call(ctx, one.node, list)
	}
	if err != nil {
		return nil, refused(fmt.Errorf("can't list the backups in %s: %w", one.Repository, err))
	}
	return &shoalv1.ListBackupsResponse{Backups: resp.GetBackups()}, nil
}

// RestoreBackup has a node replace the files of a volume by those of a backup.
func (b *Backups) RestoreBackup(ctx context.Context, req *shoalv1.RestoreBackupRequest) (*shoalv1.RestoreBackupResponse, error) {
	if req.GetVolume() == "" {
		return nil, leader.Invalid(errors.New("name a volume: the managers' state is restored with 'shoal snapshot restore'"))
	}
	one, err := b.find(req.GetVolume(), req.GetFrom())
	var node spec.Node
	if err == nil {
		err = b.h.Answer(func(st *state.State) (err error) { node, err = st.Node(req.GetNode()); return err })
	}
	if err != nil {
		return nil, err
	}
	restore, err := b.request("restore", one.volume, one.Backup)
	var resp *shoalv1.ResticResponse
	if err == nil {
		restore.Snapshot, restore.To = req.GetSnapshot(), cmp.Or(req.GetTo(), one.volume)
		resp, err = b.call(ctx, node.ID, restore)
	}
	if err != nil || len(resp.GetBackups()) != 1 {
		return nil, refused(fmt.Errorf("can't restore volume %s: %w", one.volume, cmp.Or(err, errors.New("its node has named no backup"))))
	}
	return &shoalv1.RestoreBackupResponse{Restored: resp.GetBackups()[0]}, nil
}
