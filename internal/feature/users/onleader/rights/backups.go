package rights

import (
	"cmp"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/spec"
)

// volumeSettings checks the standby and the backup of a service's volume. A node reaches a repository as root, with its
// own files and logins, so only admins choose one. The user may keep what an admin has set.
func (s *Scope) volumeSettings(v *shoalv1.VolumeSettings, service string, old spec.ServiceSpec) error {
	was, backup := old.VolumeSettings(v.GetName()), api.ToBackup(v.GetBackup())
	if backup.On() && (backup.Repository != was.Backup.Repository || backup.Secret != was.Backup.Secret) {
		return access.Refusal("user %s may not choose the repository or the secret for the backups of volume %s: "+
			"an admin has to set them first", s.user.Name, v.GetName())
	}
	if v.GetStandbyMs() == was.Standby.Milliseconds() && v.GetAutoFailover() == was.AutoFailover {
		return nil
	}
	return s.ownVolume(volumePattern(v.GetName(), service)) // a standby pauses all of its writers
}

// backups checks a call about the backups of a volume.
func (s *Scope) backups(volume string, from *shoalv1.Backup) error {
	if volume == "" || from != nil {
		return s.unclassified()
	}
	return s.ownVolume(volume)
}

func (s *Scope) restoreBackup(r *shoalv1.RestoreBackupRequest) error {
	return cmp.Or(s.backups(r.GetVolume(), r.GetFrom()), s.changeVolume(cmp.Or(r.GetTo(), r.GetVolume())))
}
