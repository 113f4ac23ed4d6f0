package view

import (
	"context"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
)

// Kernel asks every live node what its kernel holds of a service.
func Kernel(ctx context.Context, c *cli.Env, service string, nets client.Names) ([]NodeKernel, error) {
	out := []NodeKernel{}
	err := cli.AskReady(ctx, c, &shoalv1.KernelRequest{Service: service}, c.Node().Kernel, func(node string, resp *shoalv1.KernelResponse, err error) {
		if err != nil {
			out = append(out, NodeKernel{Node: node, Error: client.Message(err)})
			return
		}
		k := NodeKernel{Node: node, DataPath: resp.DataPath, VIPs: []kernelVIP{}}
		for _, s := range resp.Servers {
			v := kernelVIP{Network: s.Network, NetworkName: nets.Of(s.Network), VIP: s.Vip, Open: s.Open, Backends: []kernelBackend{}}
			for _, b := range s.Backends {
				v.Backends = append(v.Backends, kernelBackend{b.Addr, int(b.Weight)})
			}
			k.VIPs = append(k.VIPs, v)
		}
		out = append(out, k)
	})
	return out, err
}

// NodeKernel describes what one node's kernel held when it was asked.
type NodeKernel struct {
	Node     string      `json:"node"`
	DataPath string      `json:"data_path,omitempty"`
	VIPs     []kernelVIP `json:"vips"`
	Error    string      `json:"error,omitempty"`
}

type kernelVIP struct {
	Network     string          `json:"network"`
	NetworkName string          `json:"network_name"`
	VIP         string          `json:"vip"`
	Open        bool            `json:"open"` // false: refuses
	Backends    []kernelBackend `json:"backends"`
}

type kernelBackend struct {
	Addr   string `json:"addr"`
	Weight int    `json:"weight"` // 0: drains
}
