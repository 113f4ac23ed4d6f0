package checks

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/agent/internal/doctor"
)

// clockFindings compares the clocks of nodes with this node's, named self. The clock of most
// nodes is taken for the right one.
func clockFindings(self string, replies []nodeReply) []doctor.Finding {
	type clock struct {
		name  string
		ahead time.Duration
	}
	clocks := []clock{{self, 0}}
	for _, r := range replies {
		if r.err == nil {
			clocks = append(clocks, clock{r.name, r.ahead})
		}
	}
	slices.SortStableFunc(clocks, func(a, b clock) int { return cmp.Compare(a.ahead, b.ahead) })
	const effect = ", so times in logs and lists are wrong, and from a day on certificates are rejected"
	if n := len(clocks); n == 2 && clocks[1].ahead-clocks[0].ahead > maxClockGap {
		return []doctor.Finding{doctor.Warn(fmt.Sprintf("the clock of %s is %s behind that of %s", clocks[0].name, gap(clocks[1].ahead-clocks[0].ahead), clocks[1].name)+effect,
			"set the wrong one, for example with 'timedatectl set-ntp true' on that node")}
	}
	right := clocks[len(clocks)/2].ahead
	var out []doctor.Finding
	for _, c := range clocks {
		off := c.ahead - right
		if off.Abs() <= maxClockGap {
			continue
		}
		way := "ahead of"
		if off < 0 {
			way = "behind"
		}
		out = append(out, doctor.Warn(fmt.Sprintf("the clock of %s is %s %s that of most nodes", c.name, gap(off.Abs()), way)+effect,
			fmt.Sprintf("set it, for example with 'timedatectl set-ntp true' on %s", c.name)))
	}
	if out == nil {
		out = []doctor.Finding{doctor.OK("the nodes' clocks agree")}
	}
	return out
}

// gap is a difference between clocks, for people: HTTP dates have no smaller parts.
func gap(d time.Duration) string {
	if d >= 10*time.Minute {
		return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
	}
	return d.Round(time.Second).String()
}
