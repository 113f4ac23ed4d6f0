package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

const (
	// reportWait is how long a new leader may need to learn the age of a standby.
	reportWait = 5 * time.Second
	// planWait is how long the leader may need to add or remove a standby.
	planWait    = 2 * time.Second
	safetyEvery = 100 * time.Millisecond
)

// HasAge reports whether a standby is known to have a complete copy.
func HasAge(sb *shoalv1.Standby) bool { return sb.GetReport() != nil && sb.GetReport().AgeMs != nil }

// StandbyAge returns the age of a standby that has one.
func StandbyAge(sb *shoalv1.Standby) time.Duration {
	return time.Duration(sb.GetReport().GetAgeMs()) * time.Millisecond
}

// StandbyLine says where a standby is, and how old, like "node2, 8s old".
func StandbyLine(sb *shoalv1.Standby) string {
	switch r := sb.GetReport(); {
	case sb.GetToAway() != "":
		return sb.GetToName() + ", which " + sb.GetToAway()
	case HasAge(sb):
		return fmt.Sprintf("%s, %s old", sb.GetToName(), StandbyAge(sb).Truncate(time.Second))
	case sb.GetReady():
		return sb.GetToName() + ", age unknown"
	case r.GetTotalBytes() > 0:
		return fmt.Sprintf("%s, copying: %d%%", sb.GetToName(), 100*r.GetCopiedBytes()/r.GetTotalBytes())
	}
	return sb.GetToName() + ", copying"
}

// pollSafety calls look with the managers' standbys and backups until it returns true or an error.
func (c *Client) pollSafety(ctx context.Context, req *shoalv1.ListVolumesRequest, look func(*shoalv1.ListVolumesResponse) (bool, error)) error {
	for began, answered := time.Now(), time.Now(); ; {
		known, err := c.Volumes(ctx, req)
		if err == nil {
			if done, err := look(known); done || err != nil {
				return err
			}
			answered = time.Now()
		} else if !IsRetryable(err) || answered.Equal(began) || time.Since(answered) > moveTimeout {
			return err
		}
		if !sleep.For(ctx, min(max(safetyEvery, time.Since(began)/20), time.Second)) {
			return ctx.Err()
		}
	}
}

func standbysOf(known *shoalv1.ListVolumesResponse, volume string) []*shoalv1.Standby {
	return slices.DeleteFunc(slices.Clone(known.GetStandbys()), func(sb *shoalv1.Standby) bool { return !slices.Contains(sb.GetVolumes(), volume) })
}

// AwaitStandby waits until a volume has a complete standby, or none if it isn't wanted. show gets the first copy as if it
// were a move. A volume that no replica has written to yet needs no wait.
func (c *Client) AwaitStandby(ctx context.Context, volume string, wanted bool, show func(*shoalv1.VolumeMove)) error {
	began := time.Now()
	return c.pollSafety(ctx, &shoalv1.ListVolumesRequest{Copies: true}, func(known *shoalv1.ListVolumesResponse) (bool, error) {
		all, planned := standbysOf(known, volume), time.Since(began) > planWait
		if !wanted && len(all) > 0 && planned {
			return true, fmt.Errorf("the standby of volume %s on %s is still needed: another volume of its replica has one, "+
				"or it may be the last copy", volume, all[0].GetToName())
		}
		written := slices.ContainsFunc(known.GetCopies(), func(v *shoalv1.VolumeCopy) bool { return v.GetName() == volume && v.GetHome() })
		if !wanted || !written {
			return len(all) == 0 || wanted, nil
		}
		for _, sb := range all {
			if sb.GetReady() && sb.GetEveryMs() > 0 && !sb.GetReport().GetRefused() {
				return true, nil
			}
			show(&shoalv1.VolumeMove{
				Id: sb.GetId(), Volumes: sb.GetVolumes(), ToName: sb.GetToName(), Phase: spec.MoveCopying,
				CopiedBytes: sb.GetReport().GetCopiedBytes(), TotalBytes: sb.GetReport().GetTotalBytes(),
			})
		}
		for _, w := range known.GetWarnings() {
			if w.GetVolume() == volume && planned && slices.Contains(blockingKinds, w.GetKind()) {
				return true, fmt.Errorf("the setting was made, but %s: %s", w.GetMessage(), w.GetHint())
			}
		}
		return false, nil
	})
}

// blockingKinds are those of the warnings that keep a standby from being made.
var blockingKinds = []string{spec.VolumeStandby, spec.VolumeWaits, spec.VolumeLost}

// BestStandby returns the newest standby that a volume's replica can start on. from is the name or ID of its source, and
// may be empty.
func (c *Client) BestStandby(ctx context.Context, volume, from string) (best *shoalv1.Standby, err error) {
	began := time.Now()
	err = c.pollSafety(ctx, &shoalv1.ListVolumesRequest{Safety: true}, func(known *shoalv1.ListVolumesResponse) (bool, error) {
		all := slices.DeleteFunc(standbysOf(known, volume), func(sb *shoalv1.Standby) bool {
			return from != "" && from != sb.GetFrom() && !strings.EqualFold(from, sb.GetFromName())
		})
		if len(all) == 0 {
			return true, fmt.Errorf("volume %s has no standby: see 'shoal volume ls --all-nodes', or restore a backup", volume)
		}
		unsettled := false
		for _, sb := range all {
			if sb.GetFrom() != all[0].GetFrom() {
				return true, fmt.Errorf("volume %s has a standby of %s and one of %s: choose with --from", volume, all[0].GetFromName(), sb.GetFromName())
			}
			usable := sb.GetReady() && sb.GetToAway() == ""
			// The leader may have yet to get the node's report, or to store that the first copy is complete.
			unsettled = unsettled || sb.GetToAway() == "" && sb.GetReady() != HasAge(sb)
			if newer := best == nil || StandbyAge(sb) < StandbyAge(best); usable && HasAge(sb) && newer {
				best = sb
			}
		}
		if unsettled && time.Since(began) < reportWait {
			best = nil
			return false, nil
		}
		if best == nil {
			return true, fmt.Errorf("no standby of volume %s can take over now: it is on %s", volume, StandbyLine(all[0]))
		}
		return true, nil
	})
	return best, err
}

func backupOf(known *shoalv1.ListVolumesResponse, volume string) *shoalv1.BackupStatus {
	if i := slices.IndexFunc(known.GetBackups(), func(b *shoalv1.BackupStatus) bool { return b.GetVolume() == volume }); i >= 0 {
		return known.GetBackups()[i]
	}
	return nil
}

// ChangeManagersBackup changes the settings for the backups of the managers' state.
func (c *Client) ChangeManagersBackup(ctx context.Context, change func(*spec.Backup)) error {
	known, err := c.Volumes(ctx, &shoalv1.ListVolumesRequest{Safety: true})
	if err != nil {
		return err
	}
	next := api.ToBackup(backupOf(known, "").GetBackup())
	change(&next)
	_, _, err = sure(ctx, func(ctx context.Context) (*shoalv1.SetManagersBackupResponse, error) {
		return c.Control.SetManagersBackup(ctx, &shoalv1.SetManagersBackupRequest{Backup: api.Backup(next)})
	})
	return err
}

// RunBackup has a backup of a volume made, or of the managers' state, and returns its ID.
func (c *Client) RunBackup(ctx context.Context, volume string) (id string, err error) {
	asked, _, err := sure(ctx, func(ctx context.Context) (*shoalv1.RunBackupResponse, error) {
		return c.Control.RunBackup(ctx, &shoalv1.RunBackupRequest{Volume: volume})
	})
	if err != nil {
		return "", err
	}
	err = c.pollSafety(ctx, &shoalv1.ListVolumesRequest{Safety: true}, func(known *shoalv1.ListVolumesResponse) (bool, error) {
		b := backupOf(known, volume)
		ended := b == nil || b.GetAnswered() >= asked.GetAsked()
		if id = b.GetSnapshot(); !ended || b != nil && b.GetFailure() == "" {
			return ended, nil
		}
		return true, fmt.Errorf("the backup of %s has failed: %s", spec.BackupSubject(volume), cmp.Or(b.GetFailure(), "its setting was removed"))
	})
	if errors.Is(err, context.Canceled) {
		err = goesOn{errors.New("the backup goes on: 'shoal backup ls' shows it when it has ended")}
	}
	return id, err
}
