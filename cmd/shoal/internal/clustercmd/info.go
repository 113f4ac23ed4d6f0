package clustercmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/kernel/machine"
	"github.com/shoalnet/shoal/spec"
)

// infoJSON is the JSON form of info.
type infoJSON struct {
	Version           string   `json:"version"`
	Cluster           string   `json:"cluster"`
	NodeID            string   `json:"node_id"`
	Node              string   `json:"node"`
	Number            int32    `json:"number"`
	Role              string   `json:"role"`
	Addr              string   `json:"addr"`
	DataPath          string   `json:"data_path"`
	DataPathReason    string   `json:"data_path_reason"`
	FastPath          bool     `json:"fast_path"`
	FastPathReason    string   `json:"fast_path_reason"`
	DataDir           string   `json:"data_dir"`
	ControlGroups     string   `json:"control_groups"`
	Leader            string   `json:"leader"`
	Locked            bool     `json:"locked"`
	Problems          []string `json:"problems"`
	CertificateRole   string   `json:"certificate_role"`
	CertificateFromMs int64    `json:"certificate_from_ms"`
	CertificateEndMs  int64    `json:"certificate_end_ms"`
	CA                string   `json:"ca"`
	Roots             []string `json:"roots"`
	Level             int32    `json:"level"`
	ClusterLevel      int32    `json:"cluster_level"`
	WaitingFor        []string `json:"waiting_for"`
	Encryption        string   `json:"encryption"`
	Mesh              string   `json:"mesh,omitempty"`
	PlainTCP          string   `json:"plain_tcp,omitempty"`
}

// fastPathLine says whether established connections pass by the rules, and why.
func fastPathLine(m *shoalv1.InfoResponse) string {
	switch {
	case m.FastPath:
		return "on (" + m.FastPathReason + ")"
	case m.FastPathReason == "": // an agent that doesn't know it
		return "off"
	}
	return "off (" + m.FastPathReason + ")"
}

func infoCmd(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "info",
		Short: "Show this node and its cluster",
		Example: `  shoal info
  shoal info --format '{{.Node}} {{.Role}}'
  shoal info --format '{{.Swarm.LocalNodeState}} {{.Swarm.NodeID}}'      # with Docker's field names`,
		Args: cli.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := c.Local().Info(cmd.Context(), &shoalv1.InfoRequest{})
			if err != nil {
				return err
			}
			v := infoJSON{Version: m.Version, Cluster: m.Cluster, NodeID: m.Node.GetId(), Node: m.Node.GetName(), Number: m.Node.GetNumber(),
				Role: m.Node.GetRole(), Addr: m.Node.GetAddr(), DataPath: m.DataPath, DataPathReason: m.DataPathReason, FastPath: m.FastPath, FastPathReason: m.FastPathReason, DataDir: m.DataDir, ControlGroups: m.Limits, Leader: m.Leader, Locked: m.Locked, Problems: m.Problems,
				CertificateRole: m.CertificateRole, CertificateFromMs: m.CertificateFromMs, CertificateEndMs: m.CertificateEndMs, CA: m.Ca, Roots: m.Roots,
				Level: m.Level, ClusterLevel: m.ClusterLevel, WaitingFor: append([]string{}, m.Waiting...), Encryption: m.Encryption,
				Mesh: m.GetMesh(), PlainTCP: m.GetPlainTcp()}
			if format, _ := cmd.Flags().GetString("format"); format != "" {
				return output.Formatted(c, cmd, format, []infoJSON{v}, func(int) (docker.Object, error) { return dockerInfo(cmd.Context(), c, m, format) })
			}
			if c.Output == "json" {
				return c.JSON(v)
			}
			cluster := m.Cluster
			if cluster == "" {
				cluster = "none: run 'shoal init' or 'shoal join'"
			}
			rows := [][]string{{"Node:", m.Node.GetName()}, {"Node ID:", m.Node.GetId()}, {"Cluster:", cluster}, {"Role:", m.Node.GetRole()}, {"Address:", m.Node.GetAddr()},
				{"Data path:", m.DataPath + " (" + m.DataPathReason + ")"}, {"Fast path:", fastPathLine(m)}, {"Containers:", containersLine(m)}, {"Control groups:", m.Limits}, {"Data directory:", m.DataDir}, {"Agent version:", m.Version}, {"Feature level:", levelLine(m)}}
			if m.GetPlainTcp() != "" {
				rows = append(rows, []string{"Plain TCP:", m.GetPlainTcp()})
			}
			if m.GetMesh() != "" {
				rows = append(rows, []string{"Mesh:", m.GetMesh()})
			}
			if m.Encryption != "" {
				rows = append(rows, []string{"Encryption:", m.Encryption})
			}
			for _, p := range m.Problems {
				rows = append(rows, []string{"Problem:", p})
			}
			if m.CertificateEndMs != 0 {
				rows = append(rows, []string{"Certificate:", fmt.Sprintf("%s, until %s", m.CertificateRole, time.UnixMilli(m.CertificateEndMs).UTC().Format("2006-01-02 15:04"))},
					[]string{"CA:", m.Ca})
			}
			c.Table(rows)
			return nil
		},
	}
	output.InspectFlags(c, cmd)
	return cmd
}

// dockerInfo has the fields of docker info (API v1.44, SystemInfo) that say something of
// a node of Shoal's. What managers have to be asked for is there if it is named, and zero
// where Docker has zero too: on a worker.
func dockerInfo(ctx context.Context, c *cli.Env, m *shoalv1.InfoResponse, format string) (docker.Object, error) {
	local := "active"
	switch {
	case m.Cluster == "":
		local = "inactive"
	case m.Locked:
		local = "locked"
	case m.Node.GetAddr() == "":
		local = "pending"
	}
	manager := m.Node.GetRole() == spec.RoleManager && local == "active"
	swarm := docker.Object{"NodeID": "", "NodeAddr": m.Node.GetAddr(), "LocalNodeState": local, "ControlAvailable": manager, "Error": strings.Join(m.Problems, "; "),
		"RemoteManagers": nil, "Nodes": 0, "Managers": 0}
	if m.Cluster != "" {
		swarm["NodeID"] = m.Node.GetId()
	}
	if manager {
		swarm["Cluster"] = docker.Object{"ID": m.Cluster}
	}
	cgroups := "1"
	if strings.Contains(m.Limits, "v2") {
		cgroups = "2"
	}
	host := machineOf(m)
	out := docker.Object{"ID": m.Node.GetId(), "Name": m.Node.GetName(), "ServerVersion": m.Version, "DockerRootDir": m.DataDir, "OSType": "linux", "Architecture": docker.Arch(host.Arch),
		"OperatingSystem": host.System, "KernelVersion": host.Kernel, "NCPU": int(host.Cpus), "MemTotal": host.Memory,
		"Driver": "overlayfs", "LoggingDriver": "json-file", "CgroupDriver": "cgroupfs", "CgroupVersion": cgroups, "Labels": []string{}, "Warnings": m.Problems,
		"SystemTime": time.Now().Format(time.RFC3339Nano), "Swarm": swarm}
	for k, v := range m.Node.GetEngineLabels() {
		out["Labels"] = append(out["Labels"].([]string), k+"="+v)
	}
	slices.Sort(out["Labels"].([]string))
	all := strings.Contains(format, "json") // {{json .}}, {{json .Swarm}}
	if manager && (all || strings.Contains(format, ".Nodes") || strings.Contains(format, ".Managers") || strings.Contains(format, ".RemoteManagers")) {
		nodes, _, err := c.Nodes(ctx)
		if err != nil {
			return nil, err
		}
		var managers []docker.Object
		for _, n := range nodes {
			if n.Role == spec.RoleManager {
				managers = append(managers, docker.Object{"NodeID": n.Id, "Addr": api.OuterAddr(n)})
			}
		}
		swarm["Nodes"], swarm["Managers"], swarm["RemoteManagers"] = len(nodes), len(managers), managers
	}
	if all || strings.Contains(format, ".Containers") {
		resp, err := c.Node().Tasks(ctx, &shoalv1.TasksRequest{})
		if err != nil {
			return nil, err
		}
		running := 0
		for _, t := range resp.Tasks {
			if t.Status.GetState() == spec.TaskRunning.String() {
				running++
			}
		}
		out["Containers"], out["ContainersRunning"], out["ContainersPaused"], out["ContainersStopped"] = len(resp.Tasks), running, 0, len(resp.Tasks)-running
	}
	if all || strings.Contains(format, ".Images") {
		out["Images"] = 0
		if m.ContainersOk {
			resp, err := c.Node().ImageList(ctx, &shoalv1.ImageListRequest{})
			if err != nil {
				return nil, err
			}
			out["Images"] = len(resp.Images)
		}
	}
	return out, nil
}

// machineOf returns the machine of an agent. 'shoal version' also asks agents of the first releases, which don't
// tell it, and run on this machine.
func machineOf(m *shoalv1.InfoResponse) *shoalv1.Machine {
	if m.GetMachine() == nil {
		return machine.Describe()
	}
	return m.GetMachine()
}

// levelLine tells of the feature level: this build's, and the cluster's where that is
// another.
func levelLine(m *shoalv1.InfoResponse) string {
	text := fmt.Sprint(m.Level)
	switch {
	case m.Cluster == "":
	case len(m.Waiting) > 0:
		text = fmt.Sprintf("%d, and %d once all managers have it: %s", m.ClusterLevel, m.Level, strings.Join(m.Waiting, ", "))
	case m.ClusterLevel > m.Level:
		text = fmt.Sprintf("%d, and this node's shoal has %d: upgrade it", m.ClusterLevel, m.Level)
	case m.ClusterLevel < m.Level && m.ClusterLevel > 0:
		text = fmt.Sprintf("%d, and about to be %d", m.ClusterLevel, m.Level)
	}
	return text
}

// containersLine says how tasks from images run here, or why they don't.
func containersLine(m *shoalv1.InfoResponse) string {
	if m.ContainersOk {
		return m.Containers
	}
	return "none (" + m.Containers + ")"
}
