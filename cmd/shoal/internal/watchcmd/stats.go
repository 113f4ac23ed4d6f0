package watchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// statsRow is one task's counters with the node it runs on.
type statsRow struct {
	Task        string  `json:"task"`
	Name        string  `json:"name"`
	Node        string  `json:"node"`
	RxBytes     uint64  `json:"rx_bytes"`
	RxPackets   uint64  `json:"rx_packets"`
	TxBytes     uint64  `json:"tx_bytes"`
	TxPackets   uint64  `json:"tx_packets"`
	Dropped     uint64  `json:"dropped"`
	Connections int32   `json:"connections"`
	RxRate      float64 `json:"rx_bytes_per_second"`
	TxRate      float64 `json:"tx_bytes_per_second"`
	// Of the task's control group; absent where it has none.
	CPU         *float64 `json:"cpu_percent,omitempty"` // 100: one CPU's time
	CPUTime     *float64 `json:"cpu_seconds,omitempty"`
	Memory      *uint64  `json:"memory_bytes,omitempty"`
	MemoryLimit uint64   `json:"memory_limit_bytes,omitempty"` // the task's, or all that the node has
	Pids        *uint64  `json:"pids,omitempty"`
	PidsLimit   uint64   `json:"pids_limit,omitempty"`
	ReadBytes   uint64   `json:"block_read_bytes"`
	WriteBytes  uint64   `json:"block_write_bytes"`
}

// cells are what Docker's stats shows first.
func (r *statsRow) cells(wide bool) []string {
	cpu, mem, limit, share, pids := "-", "-", "-", "-", "-"
	if r.CPU != nil {
		cpu = fmt.Sprintf("%.2f%%", *r.CPU)
	}
	if r.Memory != nil {
		mem, limit = units.BytesSize(float64(*r.Memory)), units.BytesSize(float64(r.MemoryLimit))
		if r.MemoryLimit > 0 {
			share = fmt.Sprintf("%.2f%%", 100*float64(*r.Memory)/float64(r.MemoryLimit))
		}
	}
	if r.Pids != nil {
		pids = fmt.Sprint(*r.Pids)
	}
	out := []string{cli.Clip(r.Name, 20), cli.Clip(r.Node, 8), cpu, mem, limit}
	io := units.HumanSize(float64(r.RxBytes)) + " / " + units.HumanSize(float64(r.TxBytes))
	if !wide {
		return append(out, io, pids)
	}
	return append(out, share, io, rateText(r.RxRate), rateText(r.TxRate), fmt.Sprint(r.RxPackets), fmt.Sprint(r.TxPackets), fmt.Sprint(r.Dropped), fmt.Sprint(r.Connections),
		units.HumanSize(float64(r.ReadBytes))+" / "+units.HumanSize(float64(r.WriteBytes)), pids)
}

var (
	statsHead     = []string{"TASK", "NODE", "CPU %", "MEMORY", "LIMIT", "NET I/O", "PIDS"}
	statsHeadWide = []string{"TASK", "NODE", "CPU %", "MEMORY", "LIMIT", "MEM %", "NET I/O", "RX", "TX", "RX PKTS", "TX PKTS", "DROPPED", "CONNS", "BLOCK I/O", "PIDS"}
)

func statsCmd(c *cli.Env) *cobra.Command {
	var noStream, drops bool
	cmd := &cobra.Command{Use: "stats [TASK|SERVICE...]", Short: "Display a live stream of tasks' resource usage", Args: cobra.ArbitraryArgs,
		Long: `Stats shows the resource usage of all running tasks, or of those given: CPU, memory and its
limit, bytes received and sent, and the number of processes and threads. Memory doesn't
include file cache that the kernel can free. -o wide adds packets, drops, TCP connections and
disk traffic. If a node has no control groups, CPU, memory and processes are "-".

--drops shows the packets dropped by the nodes' firewall rules, by network and reason.`,
		Example:           "  shoal stats\n  shoal stats --no-stream -o json web\n  shoal stats --drops",
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if drops {
				if len(args) > 0 {
					return fmt.Errorf("--drops shows nodes and networks, not tasks such as %q: remove the argument", args[0])
				}
				return showDrops(cmd.Context(), c)
			}
			var before map[string]statsRow
			var at time.Time
			tty := c.OutIsTerminal()
			for {
				rows, err := stats(cmd.Context(), c, args)
				if cmd.Context().Err() != nil {
					return nil
				}
				if err != nil {
					return err
				}
				now := time.Now()
				seen := map[string]statsRow{}
				for i := range rows {
					r := &rows[i]
					seen[r.Task] = *r
					b, ok := before[r.Task]
					if !ok {
						continue
					}
					d := now.Sub(at).Seconds()
					if r.RxBytes >= b.RxBytes && r.TxBytes >= b.TxBytes {
						r.RxRate, r.TxRate = float64(r.RxBytes-b.RxBytes)/d, float64(r.TxBytes-b.TxBytes)/d
					}
					if r.CPUTime != nil && b.CPUTime != nil && *r.CPUTime >= *b.CPUTime {
						share := 100 * (*r.CPUTime - *b.CPUTime) / d
						r.CPU = &share
					}
				}
				first := before == nil
				before, at = seen, now
				if first && len(rows) > 0 { // rates take two looks
					if !sleep.For(cmd.Context(), time.Second) {
						return nil
					}
					continue
				}
				if c.Output == "json" {
					if err := c.JSON(rows); err != nil {
						return err
					}
				} else {
					if tty && !noStream {
						fmt.Fprint(cli.Raw(c.Out), "\033[H\033[J") // cursor home, erase below
					}
					wide := c.Output == "wide"
					table := [][]string{statsHead}
					if wide {
						table[0] = statsHeadWide
					}
					for _, r := range rows {
						table = append(table, r.cells(wide))
					}
					c.Table(table)
				}
				if noStream || !sleep.For(cmd.Context(), time.Second) {
					return nil
				}
			}
		}}
	cmd.Flags().BoolVar(&noStream, "no-stream", false, "print the first result and exit")
	cmd.Flags().BoolVar(&drops, "drops", false, "show packets dropped by the nodes' firewall rules")
	c.OutputFlag(cmd, "json", "wide")
	return cmd
}

// dropRow is what one node's rules dropped of a network for one reason.
type dropRow struct {
	Node    string `json:"node"`
	Network string `json:"network"`
	Reason  string `json:"reason"`
	Packets uint64 `json:"packets"`
	Bytes   uint64 `json:"bytes"`
}

// showDrops asks the ready nodes, and names those that don't answer.
func showDrops(ctx context.Context, c *cli.Env) error {
	rows := []dropRow{}
	var errs []error
	err := cli.AskReady(ctx, c, &shoalv1.StatsRequest{Drops: true}, c.Node().Stats, func(node string, resp *shoalv1.StatsResponse, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("node %s: %s", node, client.Message(err)))
		}
		for _, d := range resp.GetDrops() {
			if d.Packets > 0 || c.Output == "wide" {
				rows = append(rows, dropRow{node, d.Network, d.Reason, d.Packets, d.Bytes})
			}
		}
	})
	if err != nil {
		return err
	}
	if c.Output == "json" {
		err = c.JSON(rows)
	} else {
		table := [][]string{{"NODE", "NETWORK", "REASON", "PACKETS", "SIZE"}}
		for _, r := range rows {
			table = append(table, []string{r.Node, r.Network, r.Reason, strconv.FormatUint(r.Packets, 10), units.HumanSize(float64(r.Bytes))})
		}
		c.Table(table)
	}
	return errors.Join(append(errs, err)...)
}

// stats asks every node that runs one of the tasks.
func stats(ctx context.Context, c *cli.Env, refs []string) ([]statsRow, error) {
	tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{})
	if err != nil {
		return nil, err
	}
	if len(refs) > 0 {
		var chosen []*shoalv1.Task
		for _, ref := range refs {
			if ts, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: ref}); err == nil {
				chosen = append(chosen, ts...)
				continue
			}
			t, err := c.Task(ctx, ref)
			if err != nil {
				return nil, err
			}
			chosen = append(chosen, t)
		}
		tasks = chosen
	}
	_, nodes, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	byNode := map[string][]string{}
	for _, t := range tasks {
		if t.Node != "" && t.GetStatus().GetState() == spec.TaskRunning.String() {
			byNode[t.Node] = append(byNode[t.Node], t.Id)
		}
	}
	rows := []statsRow{}
	for node, ids := range byNode {
		resp, err := c.Node().Stats(rpc.OnNode(ctx, node), &shoalv1.StatsRequest{Tasks: ids})
		if connect.CodeOf(err) == connect.CodeUnavailable && err != nil {
			continue // its node is down: it has nothing to show
		}
		if err != nil {
			return nil, err
		}
		for _, s := range resp.Tasks {
			r := statsRow{Task: s.Id, Name: s.Name, Node: nodes.Of(node), RxBytes: s.RxBytes, RxPackets: s.RxPackets,
				TxBytes: s.TxBytes, TxPackets: s.TxPackets, Dropped: s.Dropped, Connections: s.Connections,
				Memory: s.Memory, MemoryLimit: cmp.Or(s.MemoryLimit, s.NodeMemory), Pids: s.Pids, PidsLimit: s.PidsLimit, ReadBytes: s.ReadBytes, WriteBytes: s.WriteBytes}
			if s.CpuNs != nil {
				sec := float64(*s.CpuNs) / 1e9
				r.CPUTime = &sec
			}
			rows = append(rows, r)
		}
	}
	slices.SortFunc(rows, func(a, b statsRow) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Task, b.Task))
	})
	return rows, nil
}

// rateText formats a number of bytes per second.
func rateText(rate float64) string { return units.HumanSize(math.Round(rate)) + "/s" }
