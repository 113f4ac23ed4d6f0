package checks

import (
	"context"
	"fmt"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

// overfull is the number of entries for each bucket above which lookups are slow.
const overfull = 2

// filler is a data path with a table of connections of its own.
type filler interface {
	Fill(namespaces []string) (entries, buckets int, err error)
}

// BalancerTable checks that the table of IPVS is large enough for the node's connections.
func BalancerTable(path vip.Dataplane) doctor.Check {
	return func(_ context.Context, n *doctor.Node, r *doctor.Report) {
		table, has := path.(filler)
		v := n.View()
		if !has || v == nil {
			return
		}
		var namespaces []string
		for _, network := range v.Networks {
			namespaces = append(namespaces, spec.OverlayNetns(v.Instance, network))
		}
		r.Add("ipvs", fillFindings(table.Fill(namespaces))...)
	}
}

func fillFindings(entries, buckets int, err error) []doctor.Finding {
	has := fmt.Sprintf("IPVS has %d entries in %d buckets", entries, buckets)
	switch {
	case err != nil:
		return []doctor.Finding{doctor.Warn(err.Error(), "see the agent's log")}
	case buckets == 0:
		return nil
	case entries > overfull*buckets && buckets < 1<<20:
		return []doctor.Finding{doctor.Warn(has+", so its table is too small, and new connections cost more",
			"put 'options ip_vs conn_tab_bits=20' into /etc/modprobe.d/ip_vs.conf, and reboot the node")}
	}
	return []doctor.Finding{doctor.OK(has)}
}
