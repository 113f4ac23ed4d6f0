package onnode

import (
	"context"
	"fmt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/metrics"
)

// Report adds the node's part in each address to a report.
func (k *Keeper) Report(req *shoalv1.ReportRequest) {
	for _, s := range k.snapshot.Load().states {
		req.Addresses = append(req.Addresses,
			&shoalv1.AddressState{Id: s.id, Held: s.held, Able: s.why == "", Why: s.why, Moves: s.moves})
	}
}

// Check reports the addresses that nobody holds, that another machine has, or that this node can't take.
func (k *Keeper) Check(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	snap := k.snapshot.Load()
	var found []doctor.Finding
	held := 0
	for _, s := range snap.states {
		if s.held {
			held++
		}
		if f, ok := s.finding(); ok {
			found = append(found, f)
		}
	}
	if snap.stuck != "" {
		found = append(found, doctor.Error(doctor.OneLine(snap.stuck), "remove it with 'ip address del'"))
	}
	if len(found) == 0 && len(snap.states) > 0 {
		found = append(found, doctor.OK(fmt.Sprintf("each floating address has a holder; this node holds %d of %d",
			held, len(snap.states))))
	}
	r.Add("addresses", found...)
}

func (s state) finding() (doctor.Finding, bool) {
	subject, inspect := "address "+s.name+": ", "'shoal address inspect "+s.name+"'"
	switch {
	case s.foreign != "":
		return doctor.Error(subject+s.foreign, "remove the address from that machine, or use another one"), true
	case s.command != "":
		report := doctor.Warn
		if s.holder == "" || s.held {
			report = doctor.Error
		}
		return report(subject+"this node tried to take it, but "+s.command,
			"repair the program of --address-command; the node can take the address again a minute after the failure"), true
	case s.shares != "":
		return doctor.Warn(subject+s.shares+", so only one of them may work",
			"give each address its own private one on this node, or move one with 'shoal address move'"), true
	case s.holder == "" && s.why != "":
		return doctor.Error(subject+"no node holds it, and this one can't: "+s.why,
			inspect+" shows the reason of each node"), true
	case s.holder == "":
		return doctor.Warn(subject+"no node holds it yet", "if this continues, see "+inspect), true
	case s.fault != "":
		return doctor.Warn(subject+"this node can't take over: "+s.fault,
			"repair that, or exclude the node with 'shoal address update --constraint-add'"), true
	case s.deadEnd.ip.IsValid():
		return s.deadEnd.finding(subject), true
	}
	return doctor.Finding{}, false
}

var (
	descHeld = metrics.Desc("address_held", "1: this node has the floating address, and has announced it.", "address")
	descAble = metrics.Desc("address_able", "1: this node could hold the floating address.", "address")
	descLost = metrics.Desc("address_unheld", "1: this node knows no holder of the floating address.", "address")

	descConflict  = metrics.Desc("address_conflict", "1: a machine other than the holder has the address.", "address")
	descTakeovers = metrics.Desc("address_takeovers_total", "Times that this node began to hold the address.", "address")
	descFailures  = metrics.Desc("address_command_failures_total",
		"Times that all tries of --address-command failed.", "address")
)

// Collect sends the node's part in each address.
func (k *Keeper) Collect(out metrics.Sink) {
	for _, s := range k.snapshot.Load().states {
		out.Gauge(descHeld, metrics.Bool(s.held), s.name)
		out.Gauge(descAble, metrics.Bool(s.why == ""), s.name)
		out.Gauge(descLost, metrics.Bool(s.holder == ""), s.name)
		out.Gauge(descConflict, metrics.Bool(s.foreign != ""), s.name)
		out.Counter(descTakeovers, float64(s.takeovers), s.name)
		out.Counter(descFailures, float64(s.failures), s.name)
	}
}
