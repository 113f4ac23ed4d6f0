package volumecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/go-units"
	"golang.org/x/sync/errgroup"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// safety is a volume's size, and what would be left of it without its node, for JSON.
type safety struct {
	Size     *int64       `json:"Size,omitempty"`
	Standbys []standbyRow `json:"Standbys,omitempty"`
	Backup   *backupRow   `json:"Backup,omitempty"`
}

type standbyRow struct {
	Node       string   `json:"Node"`
	AgeSeconds *float64 `json:"AgeSeconds"` // null: it has no complete copy, or hasn't reported
	Trouble    string   `json:"Trouble,omitempty"`
	// These count since the start of its node's agent.
	LongestPauseSeconds float64 `json:"LongestPauseSeconds"`
	SentBytes           int64   `json:"SentBytes"`

	text string
}

type backupRow struct {
	Repository string    `json:"Repository"`
	Last       time.Time `json:"Last,omitzero"`
	Next       time.Time `json:"Next"`
	Failure    string    `json:"Failure,omitempty"`
}

var safetyHeads = []string{"SIZE", "STANDBY", "LAST BACKUP"}

// safetyOf returns that of a volume on a node, by its name. known may be nil.
func safetyOf(known *shoalv1.ListVolumesResponse, volume, node string, size *int64) safety {
	out := safety{Size: size}
	for _, sb := range known.GetStandbys() {
		if sb.GetFromName() != node || !slices.Contains(sb.GetVolumes(), volume) {
			continue
		}
		r := sb.GetReport()
		row := standbyRow{
			Node: sb.GetToName(), Trouble: r.GetTrouble(), text: client.StandbyLine(sb),
			LongestPauseSeconds: float64(r.GetLongestPauseUs()) / 1e6, SentBytes: r.GetSentBytes(),
		}
		if client.HasAge(sb) {
			row.AgeSeconds = new(client.StandbyAge(sb).Seconds())
		}
		out.Standbys = append(out.Standbys, row)
	}
	home := !slices.ContainsFunc(known.GetCopies(), func(c *shoalv1.VolumeCopy) bool {
		return c.GetName() == volume && c.GetNodeName() == node && !c.GetHome()
	})
	for _, b := range known.GetBackups() {
		if b.GetVolume() == volume && home {
			out.Backup = &backupRow{b.GetBackup().GetRepository(), view.Instant(b.GetSavedMs()), view.Instant(b.GetNextMs()), b.GetFailure()}
		}
	}
	return out
}

func (s safety) cells() []string {
	size, backup := "-", "-"
	if s.Size != nil {
		size = units.HumanSizeWithPrecision(float64(*s.Size), 3)
	}
	var standbys []string
	for _, sb := range s.Standbys {
		standbys = append(standbys, sb.text)
	}
	if b := s.Backup; b != nil {
		if backup = "none yet"; !b.Last.IsZero() {
			backup = output.Ago(b.Last.UnixMilli())
		}
		if b.Failure != "" {
			backup = fmt.Sprintf("%s (the last try has failed)", backup)
		}
	}
	return []string{size, cmp.Or(strings.Join(standbys, "; "), "-"), backup}
}

const (
	// askTimeout bounds what a list waits for its further columns.
	askTimeout = 3 * time.Second
	maxAsked   = 64 // nodes at once
)

// sizesOf asks the nodes for the sizes of their copies, and returns these by node ID and name.
func sizesOf(ctx context.Context, c *cli.Env, copies []*shoalv1.VolumeCopy) map[[2]string]*int64 {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	sizes, asked := map[[2]string]*int64{}, map[string]bool{}
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(maxAsked)
	nodes := c.Node()
	for _, v := range copies {
		if asked[v.GetNode()] || v.GetAway() != "" {
			continue
		}
		asked[v.GetNode()] = true
		group.Go(func() error {
			resp, _ := nodes.VolumeList(rpc.OnNode(ctx, v.GetNode()), &shoalv1.VolumeListRequest{Sizes: true}) // or they stay unknown
			mu.Lock()
			defer mu.Unlock()
			for _, own := range resp.GetVolumes() {
				sizes[[2]string{v.GetNode(), own.GetName()}] = own.Size
			}
			return nil
		})
	}
	_ = group.Wait()
	return sizes
}
