package nodes

import (
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// maxPath is PATH_MAX.
const maxPath = 4096

// storageNews returns what a report tells of its tasks' mounts, as far as that is valid and the state lacks it.
func (s *Nodes) storageNews(r *shoalv1.ReportRequest) (news map[string][]spec.Storage) {
	if len(r.GetStorage()) == 0 {
		return nil
	}
	s.h.Read(func(st *state.State) {
		for id, of := range r.GetStorage() {
			found := slices.DeleteFunc(api.ToStorage(of.GetMounts()), func(f spec.Storage) bool { return !validStorage(f) })
			found = found[:min(len(found), spec.MaxStorage)]
			if !st.Data().StorageIsNews(r.GetNode(), id, found) {
				continue
			}
			if news == nil {
				news = map[string][]spec.Storage{}
			}
			news[id] = found
		}
	})
	return news
}

func validStorage(f spec.Storage) bool {
	if len(f.Path) > maxPath {
		return false
	}
	if f.Volume != "" {
		return spec.ValidateVolumeName(f.Volume) == nil
	}
	return slices.Contains([]string{spec.StorageLocal, spec.StorageShared, spec.StoragePlugin, spec.StorageNone}, f.Kind)
}
