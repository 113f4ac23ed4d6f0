package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/spec"
)

func (c *cli) volumeMove() *cobra.Command {
	req := &shoalv1.MoveVolumeRequest{}
	var detach, quiet bool
	cmd := &cobra.Command{Use: "move VOLUME NODE", Short: "Move a volume and its replica to another node", Args: cobra.ArbitraryArgs,
		Long: `Move copies a volume to another node while its replica runs. Then it stops the replica,
copies and verifies the last changes, and starts the replica there. The replica's other
volumes move with it. The old copy is removed when the replica runs.

If anything fails before that, the replica goes on with the old copy. The managers carry
the move out, so it continues if you interrupt this command.`,
		Example: "  shoal volume move pg node3\n  shoal volume move --cancel pg",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if len(args) != 1 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return c.complete(c.nodeNames)(cmd, nil, typed)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			want := 2
			if req.Cancel {
				want = 1
			}
			if len(args) != want || req.Cancel && req.From != "" {
				return usageError(cmd, errors.New("name a volume and the node to move it to, or only a volume with --cancel"))
			}
			if req.Name = args[0]; !req.Cancel {
				req.To = args[1]
			}
			move, err := c.api().MoveVolume(cmd.Context(), req)
			if err != nil {
				return err
			}
			if !detach && !req.Cancel {
				view := c.moveView(quiet)
				if err := view.end(c.api().AwaitMove(cmd.Context(), move, view.show)); err != nil {
					return err
				}
			}
			fmt.Fprintln(c.out, req.Name)
			return nil
		}}
	f := cmd.Flags()
	f.StringVar(&req.From, "from", "", "node whose copy moves, if several are in use")
	f.BoolVar(&req.Cancel, "cancel", false, "end the volume's move, and keep the volume where it is")
	f.BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the move")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	_ = cmd.RegisterFlagCompletionFunc("from", c.complete(c.nodeNames))
	return cmd
}

// logProgressEvery is how often the progress of one phase gets a line, unless it is shown on a terminal.
const logProgressEvery = 2 * time.Second

// moveView shows the progress of moves on standard error.
type moveView struct {
	c      *cli
	quiet  bool
	phases map[string]string // that were shown last, by the move's ID
	last   string
	at     time.Time
	open   string // ID of the move whose line a terminal writes over
}

func (c *cli) moveView(quiet bool) *moveView {
	return &moveView{c: c, quiet: quiet, phases: map[string]string{}}
}

func (v *moveView) show(m *shoalv1.VolumeMove) {
	line, same := client.MoveLine(m), v.phases[m.Id] == m.Phase
	if v.quiet || same && (m.Phase != spec.MoveCopying || line == v.last || !v.c.terminal() && time.Since(v.at) < logProgressEvery) {
		return
	}
	v.phases[m.Id], v.last, v.at = m.Phase, line, time.Now()
	if !v.c.terminal() {
		fmt.Fprintln(v.c.err, line)
		return
	}
	if v.open != "" && (!same || v.open != m.Id) {
		fmt.Fprintln(v.c.err)
	}
	fmt.Fprintf(v.c.err, "\r\033[K%s", line)
	v.open = m.Id
}

// end closes the last line, and returns the error of the wait as a command's.
func (v *moveView) end(err error) error {
	if v.open != "" {
		fmt.Fprintln(v.c.err)
	}
	if errors.Is(err, client.ErrGoesOn) {
		return pendingError{err}
	}
	return err
}

// drain is a drain that the user asks for.
type drain struct {
	node   *shoalv1.NodeInfo
	before *shoalv1.ListVolumesResponse
	others []string // names of the replicas that write to files of the node which don't move
}

// planDrain finds out what a node's drain does to data.
func (c *cli) planDrain(ctx context.Context, ref string) (*drain, error) {
	nodes, _, err := c.nodes(ctx, ref)
	if err != nil {
		return nil, err
	}
	d := &drain{node: nodes[0]}
	if d.before, err = c.api().Volumes(ctx, &shoalv1.ListVolumesRequest{Drain: d.node.Id}); err != nil {
		return nil, err
	}
	tasks, err := c.tasks(ctx, &shoalv1.ListTasksRequest{Node: d.node.Id})
	if err != nil {
		return nil, err
	}
	tasks = slices.DeleteFunc(tasks, func(t *shoalv1.Task) bool { return t.Service == "" || !client.LeavesFiles(t, d.before) })
	if len(tasks) == 0 {
		return d, nil
	}
	services, err := c.services(ctx)
	for _, t := range tasks {
		if i := slices.IndexFunc(services, func(s *shoalv1.Service) bool { return s.Id == t.Service }); i >= 0 && !global(services[i].GetSpec().GetMode()) {
			d.others = append(d.others, fmt.Sprintf("%s.%d", services[i].GetSpec().GetName(), t.Slot))
		}
	}
	return d, err
}

// followDrain warns of data that a drain leaves behind, and waits for the volumes that it moves.
func (c *cli) followDrain(ctx context.Context, d *drain, detach, quiet bool) error {
	if len(d.others) > 0 {
		fmt.Fprintf(c.err, "warning: these replicas write to a volume or directory of %s, which doesn't move with them: %s\n",
			d.node.Name, spec.FormatNames(d.others))
	}
	wait := false
	for _, r := range d.before.Drained {
		moves := r.Outcome == spec.DrainMoves || r.Outcome == spec.DrainStays
		if wait = wait || moves; !moves || detach && r.Outcome == spec.DrainStays {
			fmt.Fprintf(c.err, "warning: %s\n", r.Message)
		}
	}
	leaving := slices.ContainsFunc(d.before.Moves, func(m *shoalv1.VolumeMove) bool {
		return m.From == d.node.Id && spec.VolumeMove{Phase: m.Phase}.Active()
	})
	if detach || !wait && !leaving {
		return nil
	}
	view := c.moveView(quiet)
	if err := view.end(c.api().AwaitDrain(ctx, d.node.Id, d.before, view.show)); err != nil {
		return pending("node %s gets no new tasks, but it isn't empty: %w", d.node.Name, err)
	}
	return nil
}

// warnOfVolumes says what becomes of a service's data when its node can't take the replica.
func (c *cli) warnOfVolumes(ctx context.Context, svc *shoalv1.Service) {
	s, err := api.ToService(svc)
	if err != nil {
		return
	}
	name := s.Spec.Name
	uses := slices.DeleteFunc(s.VolumeUses(1), func(u spec.VolumeUse) bool { return !u.Writes })
	if len(uses) == 0 || s.Spec.Global() {
		if s.Spec.OnMissingVolume != "" {
			fmt.Fprintf(c.err, "warning: --on-missing-volume has no effect on service %s, because no replica has a named volume "+
				"that it could miss on another node\n", name)
		}
		return
	}
	known, err := c.api().Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true})
	if err != nil {
		return // the service exists all the same, and doctor says the rest
	}
	for _, u := range uses {
		if slices.ContainsFunc(known.Copies, func(v *shoalv1.VolumeCopy) bool { return v.Name == u.Name && v.Mounted }) {
			continue
		}
		switch {
		case !u.Own:
			fmt.Fprintf(c.err, "warning: each node has its own volume %s, so replicas of %s on different nodes don't share their data, "+
				"and a replica that changes its node leaves it behind\n", u.Name, name)
		case s.Spec.OnMissingVolume == spec.MissingVolumeEmpty || !known.Tracked:
			fmt.Fprintf(c.err, "warning: volume %s is on one node: if that node fails or is drained, %s starts on another node "+
				"without the data\n", u.Name, name)
		default:
			fmt.Fprintf(c.err, "note: volume %s is on one node: if that node fails, %s waits for it (--on-missing-volume)\n", u.Name, name)
		}
	}
}

// warnOfNotes prints what the managers say about the volumes of a service's replicas.
func (c *cli) warnOfNotes(ctx context.Context, s *shoalv1.Service) {
	if len(s.GetSpec().GetTask().GetContainer().GetMounts()) == 0 {
		return
	}
	tasks, _ := c.tasks(ctx, &shoalv1.ListTasksRequest{Service: s.Id}) // svc ps has the notes, too
	for _, t := range tasks {
		if t.VolumeNote != "" {
			fmt.Fprintf(c.err, "warning: %s.%d: %s\n", s.GetSpec().GetName(), t.Slot, t.VolumeNote)
		}
	}
}

// copyRow is a volume on one of the cluster's nodes, for JSON.
type copyRow struct {
	Name     string   `json:"Name"`
	Node     string   `json:"Node"`
	Services []string `json:"Services"`
	Note     string   `json:"Note,omitempty"`
}

// listCopies prints the named volumes of all nodes, as the managers know them.
func (c *cli) listCopies(ctx context.Context, quiet bool) error {
	known, err := c.api().Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true})
	if err != nil {
		return err
	}
	if !known.Tracked {
		return errors.New("the managers don't keep track of volumes below feature level 8: upgrade them, or use --node")
	}
	rows, all := [][]string{{"VOLUME NAME", "NODE", "WRITTEN BY", "NOTE"}}, []copyRow{}
	for i, v := range known.Copies {
		row := copyRow{v.Name, v.NodeName, append([]string{}, v.Writers...), copyNote(v, known)}
		by := cmp.Or(strings.Join(v.Writers, ","), "-")
		rows, all = append(rows, []string{v.Name, v.NodeName, by, row.Note}), append(all, row)
		if quiet && (i == 0 || known.Copies[i-1].Name != v.Name) {
			fmt.Fprintln(c.out, v.Name)
		}
	}
	switch {
	case quiet:
	case c.output == "json":
		return c.json(all)
	default:
		c.table(rows)
	}
	return nil
}

func copyNote(v *shoalv1.VolumeCopy, known *shoalv1.ListVolumesResponse) string {
	for _, m := range known.Moves {
		if !client.MoveEnded(m) && (m.From == v.Node || m.To == v.Node) && slices.Contains(m.Volumes, v.Name) {
			_, what, _ := strings.Cut(client.MoveLine(m), ": ")
			return what
		}
	}
	for _, w := range known.Warnings {
		if w.Volume == v.Name && w.Node == v.Node {
			return w.Message
		}
	}
	switch {
	case v.Mounted:
		return "another file system"
	case v.Empty:
		return "empty"
	}
	return ""
}
