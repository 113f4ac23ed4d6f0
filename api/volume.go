package api

import (
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// Backup is b on the wire.
func Backup(b spec.Backup) *shoalv1.Backup {
	if !b.On() {
		return nil
	}
	return plainBackup(&b)
}

// ToBackup is the inverse of Backup.
func ToBackup(b *shoalv1.Backup) spec.Backup { return toPlainBackup(b) }

func volumeSettings(in []spec.VolumeSettings) (out []*shoalv1.VolumeSettings) {
	for _, v := range in {
		w := plainVolumeSettings(&v)
		w.Backup = Backup(v.Backup)
		out = append(out, w)
	}
	return out
}

func toVolumeSettings(in []*shoalv1.VolumeSettings) (out []spec.VolumeSettings) {
	for _, w := range in {
		v := toPlainVolumeSettings(w)
		v.Backup = ToBackup(w.GetBackup())
		out = append(out, v)
	}
	return out
}
