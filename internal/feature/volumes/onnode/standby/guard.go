package standby

import (
	"fmt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/volumes/treesync"
)

const (
	// manyFiles is how many files no program replaces all at once.
	manyFiles = treesync.FewFiles + 1
	// minGuarded is the size below which a volume beside larger ones only has lock files and the like.
	minGuarded = 4 << 10
)

// refusal says why a volume must not replace its copy, or returns "". A program whose files were deleted often makes new
// ones at once, so a volume also counts as emptied if none of its files is older than the copy, unless the program has
// rewritten them.
func refusal(req *shoalv1.StandbyReadRequest, name string, now treesync.Contents, rewritten bool) string {
	was, total := req.GetHas()[name], int64(0)
	for _, c := range req.GetHas() {
		total += c.GetBytes()
	}
	minor := was.GetBytes() < minGuarded && 2*was.GetBytes() < total
	if was.GetFiles() == 0 || minor {
		return ""
	}
	allNew := req.GetTakenNs() != 0 && now.Oldest > req.GetTakenNs() && !rewritten
	suspect := req.GetWasRefused() || was.GetFiles() >= manyFiles || 2*now.Bytes < was.GetBytes()
	switch {
	case now.Files == 0 && (req.GetTakenNs() != 0 || req.GetWasRefused()):
		return fmt.Sprintf("volume %s has been emptied", name)
	case allNew && suspect:
		return fmt.Sprintf("all files of volume %s have been replaced", name)
	}
	return ""
}
