package kernel

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

const (
	dropsTimeout = 5 * time.Second
	// maxNetworkSeries is how many networks have series of their own, as
	// control.MaxServiceSeries has it of services.
	maxNetworkSeries = 1000
)

// Values of labels where no network's name fits; none of them is a name.
const (
	otherNetworks = "(others)"
	hostNetwork   = "(host)" // the node's own namespace
)

var (
	descDropped      = metrics.Desc("dropped_packets_total", "Packets that the rules of the data path dropped or refused.", "network", "reason")
	descDroppedBytes = metrics.Desc("dropped_bytes_total", "Bytes that the rules of the data path dropped or refused.", "network", "reason")
)

// DropsCollector returns the collector of what the rules dropped. It reports no error once ctx has ended.
func (k *Reader) DropsCollector(ctx context.Context) metrics.Collector {
	return func(out metrics.Sink) {
		by, err := k.Drops(ctx)
		if err != nil && ctx.Err() == nil {
			out <- prometheus.NewInvalidMetric(descDropped, err)
		}
		for key, x := range by {
			out.Counter(descDropped, float64(x.Packets), key.Network, key.Reason)
			out.Counter(descDroppedBytes, float64(x.Bytes), key.Network, key.Reason)
		}
	}
}

// DropKey is what drops are counted by.
type DropKey struct{ Network, Reason string } // names

// Drops returns what the rules of this node have dropped.
func (k *Reader) Drops(ctx context.Context) (map[DropKey]overlay.Drop, error) {
	if k.ReadDrops == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, dropsTimeout)
	defer cancel()
	drops, err := k.ReadDrops(ctx)
	if err != nil {
		return nil, fmt.Errorf("can't read the counters of the nftables rules: %w", err)
	}
	networks := map[string]string{"": hostNetwork}
	if v := k.Data.View(); v != nil {
		for i, n := range v.Networks {
			name := n.Name
			if i >= maxNetworkSeries {
				name = otherNetworks
			}
			networks[spec.OverlayNetns(k.Instance, n)] = name
		}
	}
	by := map[DropKey]overlay.Drop{}
	for _, d := range drops {
		name, ok := networks[d.Netns]
		if !ok {
			continue // of a network that goes
		}
		key := DropKey{name, d.Reason}
		x := by[key]
		x.Packets, x.Bytes = x.Packets+d.Packets, x.Bytes+d.Bytes
		by[key] = x
	}
	return by, nil
}

// CheckDrops reports how many packets the rules have dropped.
func (k *Reader) CheckDrops(ctx context.Context, _ *doctor.Node, r *doctor.Report) {
	if k.ReadDrops != nil {
		if drops, err := k.ReadDrops(ctx); err != nil {
			r.Add("drops", doctor.Warn("can't read the counters of dropped packets: "+err.Error(), ""))
		} else {
			r.Add("drops", doctor.OK(dropsText(drops)))
		}
	}
}

// dropsText lists how many packets were dropped, by reason.
func dropsText(drops []overlay.Drop) string {
	by := map[string]uint64{}
	for _, d := range drops {
		if d.Packets > 0 {
			by[d.Reason] += d.Packets
		}
	}
	if len(by) == 0 {
		return "no packets dropped"
	}
	var out []string
	for _, why := range slices.Sorted(maps.Keys(by)) {
		out = append(out, fmt.Sprintf("%s %d", why, by[why]))
	}
	return "dropped packets: " + strings.Join(out, ", ")
}
