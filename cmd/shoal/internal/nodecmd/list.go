package nodecmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/feature/mesh/waytext"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

func nodeLs(c *cli.Env) *cobra.Command {
	l := &output.Listing[*shoalv1.NodeInfo]{
		ID:     func(n *shoalv1.NodeInfo) string { return n.Id },
		JSON:   func(n *shoalv1.NodeInfo) (any, error) { return view.ToNodeJSON(n) },
		Labels: func(n *shoalv1.NodeInfo) map[string]string { return n.Labels },
		Columns: []output.Column[*shoalv1.NodeInfo]{
			{Head: "ID", Text: func(n *shoalv1.NodeInfo) string { return n.Id }},
			{Head: "NAME", Text: func(n *shoalv1.NodeInfo) string { return n.Name }},
			{Head: "STATUS", Text: func(n *shoalv1.NodeInfo) string { return n.Status + certNote(n, time.Now()) }},
			{Head: "AVAILABILITY", Text: func(n *shoalv1.NodeInfo) string { return n.Availability }},
			{Head: "ROLE", Text: func(n *shoalv1.NodeInfo) string {
				if n.Leader {
					return "leader"
				}
				return n.Role
			}},
			{Head: "ADDRESS", Text: func(n *shoalv1.NodeInfo) string { return n.Addr }},
			{Head: "NUMBER", Wide: true, Text: func(n *shoalv1.NodeInfo) string { return fmt.Sprint(n.Number) }},
			{Head: "CERTIFICATE", Wide: true, Text: func(n *shoalv1.NodeInfo) string {
				if n.CertificateEndMs == 0 {
					return "-"
				}
				return "until " + time.UnixMilli(n.CertificateEndMs).UTC().Format("2006-01-02")
			}},
			{Head: "LEVEL", Wide: true, Text: func(n *shoalv1.NodeInfo) string {
				if n.Level == 0 {
					return "-"
				}
				return fmt.Sprint(n.Level)
			}},
			{Head: "VERSION", Wide: true, Text: func(n *shoalv1.NodeInfo) string { return cmp.Or(n.Build, "-") }},
			{Head: "DATA PATH", Wide: true, Text: func(n *shoalv1.NodeInfo) string { return n.DataPath }},
			{Head: "MESSAGE", Wide: true, Text: func(n *shoalv1.NodeInfo) string { return n.Message }},
		},
		Filters: map[string]func(*shoalv1.NodeInfo, string) bool{
			"id":           func(n *shoalv1.NodeInfo, v string) bool { return strings.HasPrefix(n.Id, v) },
			"name":         func(n *shoalv1.NodeInfo, v string) bool { return output.NameMatches(n.Name, v) },
			"role":         func(n *shoalv1.NodeInfo, v string) bool { return n.Role == v },
			"status":       func(n *shoalv1.NodeInfo, v string) bool { return n.Status == v },
			"availability": func(n *shoalv1.NodeInfo, v string) bool { return n.Availability == v },
			"node.label":   func(n *shoalv1.NodeInfo, v string) bool { return output.HasLabel(n.Labels, v) }, // Docker's word; its label is the engine's
			"membership":   func(_ *shoalv1.NodeInfo, v string) bool { return v == "accepted" },              // none waits to be let in
		},
		Values: map[string][]string{"role": {spec.RoleManager, spec.RoleWorker}, "status": {spec.NodeReady, spec.NodeDown}, "membership": {"accepted", "pending"},
			"availability": {spec.AvailabilityActive, spec.AvailabilityPause, spec.AvailabilityDrain}},
		Fields: map[string]func(*shoalv1.NodeInfo) string{
			"EngineVersion": func(n *shoalv1.NodeInfo) string { return n.Build },
			"Hostname":      func(n *shoalv1.NodeInfo) string { return n.Name },
			"TLSStatus": func(n *shoalv1.NodeInfo) string {
				if certNote(n, time.Now()) != "" {
					return "Needs Rotation"
				}
				return "Ready"
			},
			"ManagerStatus": func(n *shoalv1.NodeInfo) string {
				switch {
				case n.Leader:
					return "Leader"
				case n.Role != spec.RoleManager:
					return ""
				case n.Status == spec.NodeReady:
					return "Reachable"
				}
				return "Unreachable"
			},
		},
	}
	cmd := &cobra.Command{Use: "ls", Short: "List the nodes", Aliases: []string{"list"}, Args: cli.Exactly(0),
		Example: "  shoal node ls --filter role=manager\n  shoal node ls --format '{{.Name}} {{.Address}}'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			nodes, _, err := c.Nodes(cmd.Context())
			if err != nil {
				return err
			}
			if slices.ContainsFunc(nodes, func(n *shoalv1.NodeInfo) bool {
				return len(n.Unreached) > 0 || n.GetCutOff() != nil || n.GetDiskFault() != "" || learns(n)
			}) {
				l.Columns[len(l.Columns)-1].Wide = false // the message says what is lost, or yet to come
			}
			if slices.ContainsFunc(nodes, func(n *shoalv1.NodeInfo) bool { return n.GetMesh() != nil }) {
				l.Columns = slices.Insert(l.Columns, len(l.Columns)-1, relayColumn)
			}
			if slices.ContainsFunc(nodes, func(n *shoalv1.NodeInfo) bool { return n.GetMesh() != nil || len(n.GetWays()) > 0 }) {
				paths := pathsColumn(l.Whole)
				l.Columns = slices.Insert(l.Columns, len(l.Columns)-1, paths)
				l.Fields["Ways"] = paths.Text // its name in templates for version 1.0
			}
			return l.Print(c, cmd, nodes)
		}}
	l.AddFlags(c, cmd)
	return cmd
}

// relayColumn is shown in a cluster with the mesh.
var relayColumn = output.Column[*shoalv1.NodeInfo]{Head: "RELAY AT", Wide: true, Text: func(n *shoalv1.NodeInfo) string {
	if !n.GetMesh().GetRelay() {
		return "-"
	}
	return api.OuterAddr(n)
}}

// pathsColumn has a node's ways through the mesh, or else their ciphers.
func pathsColumn(whole bool) output.Column[*shoalv1.NodeInfo] {
	return output.Column[*shoalv1.NodeInfo]{Head: "PATHS", Wide: true, Text: func(n *shoalv1.NodeInfo) string {
		most := 8
		if whole {
			most = len(n.GetWays())
		}
		return cmp.Or(waytext.List(n.GetWays(), most), "-")
	}}
}

// learns tells of a manager that has no vote yet, as it is still to get the log.
func learns(n *shoalv1.NodeInfo) bool {
	return n.Role == spec.RoleManager && !n.Voter && n.Status == spec.NodeReady && n.Message != ""
}

// certNote tells of a certificate that ends soon: renewal has a fifth of its life
// for it, so one with a tenth left was not renewed for long.
func certNote(n *shoalv1.NodeInfo, now time.Time) string {
	left := time.UnixMilli(n.CertificateEndMs).Sub(now)
	switch {
	case n.CertificateEndMs == 0 || left > peer.CertificateLife/10:
		return ""
	case left <= 0:
		return " (certificate ended)"
	case left < 24*time.Hour:
		return fmt.Sprintf(" (certificate ends in %d h)", int(left.Hours()))
	}
	return fmt.Sprintf(" (certificate ends in %d days)", int(left.Hours()/24))
}
