package networkcmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/feature/docker"
)

// users tells whether a task or a service is on a network.
func users(ctx context.Context, c *cli.Env, network string) (bool, error) {
	svcs, err := c.Services(ctx)
	if err != nil {
		return false, err
	}
	tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{})
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(svcs, func(s *shoalv1.Service) bool {
		return slices.ContainsFunc(s.GetSpec().GetNetworks(), func(a *shoalv1.NetworkAttachment) bool { return a.Network == network })
	}) || slices.ContainsFunc(tasks, func(t *shoalv1.Task) bool {
		return slices.ContainsFunc(t.Attachments, func(a *shoalv1.Attachment) bool { return a.Network == network })
	}), nil
}

// usedNetworkJSON is a network with who is on it.
type usedNetworkJSON struct {
	view.NetworkJSON
	Services []networkService `json:"services"`
	Tasks    []networkTask    `json:"tasks"`
	// EncryptingWaits is what the next step waits for, while the network turns encryption on or off.
	EncryptingWaits []string `json:"encrypting_waits,omitempty"`
}

type networkService struct {
	ID      string   `json:"id"`
	Name    string   `json:"name"`
	VIPs    []string `json:"vips"`
	Aliases []string `json:"aliases,omitempty"`
}

type networkTask struct {
	ID      string   `json:"id"`
	Name    string   `json:"name"`
	Node    string   `json:"node"`
	State   string   `json:"state"`
	Iface   string   `json:"iface"`
	Addrs   []string `json:"addrs"`
	Aliases []string `json:"aliases,omitempty"`
}

func netInspect(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "inspect NETWORK [NETWORK...]", Short: "Display detailed information on networks", Args: cli.AtLeast(1),
		ValidArgsFunction: c.Complete(c.NetworkNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			nets, _, err := c.Networks(ctx, args...)
			if err != nil {
				return err
			}
			svcs, err := c.Services(ctx)
			if err != nil {
				return err
			}
			tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{})
			if err != nil {
				return err
			}
			_, nodes, err := c.Nodes(ctx)
			if err != nil {
				return err
			}
			out := []usedNetworkJSON{}
			for _, n := range nets {
				v, err := view.ToNetworkJSON(n)
				if err != nil {
					return err
				}
				j := usedNetworkJSON{NetworkJSON: v, Services: []networkService{}, Tasks: []networkTask{}, EncryptingWaits: n.EncryptingWaits}
				for _, s := range svcs {
					i := slices.IndexFunc(s.GetSpec().GetNetworks(), func(a *shoalv1.NetworkAttachment) bool { return a.Network == n.Id })
					if i < 0 {
						continue
					}
					ns := networkService{Aliases: s.GetSpec().GetNetworks()[i].Aliases, ID: s.Id, Name: s.GetSpec().GetName(), VIPs: []string{}}
					for _, v := range s.Vips {
						if v.Network == n.Id {
							ns.VIPs = append(ns.VIPs, v.Addrs...)
						}
					}
					j.Services = append(j.Services, ns)
				}
				for _, t := range tasks {
					for _, a := range t.Attachments {
						if a.Network == n.Id {
							j.Tasks = append(j.Tasks, networkTask{ID: t.Id, Name: t.Name, Node: nodes.Of(t.Node), State: t.GetStatus().GetState(), Iface: a.Iface, Addrs: a.Addrs, Aliases: a.Aliases})
						}
					}
				}
				out = append(out, j)
			}
			return output.Inspected(c, cmd, out, func(i int) (docker.Object, error) { return docker.NetworkView(nets[i], tasks) })
		}}
	cmd.Flags().BoolP("verbose", "v", false, "accepted for compatibility with Docker; everything is always shown")
	output.InspectFlags(c, cmd)
	return cmd
}
