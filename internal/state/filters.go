package state

import (
	"fmt"
	"math"
	"slices"

	"github.com/docker/go-units"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// filters are the rules of placement. A node takes a task if none of them bars it, and users get the reason of the first
// that does. A new rule is one more entry. What a node must be, whatever runs on it, is a rule in fit.go instead.
var filters = []filter{
	{
		// This filter only calls sv.only. The rule is pickFor in volumeplace.go, which sets sv.only from a slot's volumes.
		name:    "data",
		applies: func(sv *servicePlan) bool { return sv.only != nil },
		bars:    func(c candidate) bool { return !c.sv.only(c.i) },
	},
	{
		name:    "slot",
		applies: func(sv *servicePlan) bool { return sv.home != anywhere },
		bars:    func(c candidate) bool { return c.sv.home != c.i },
		sum:     func(group) (string, string) { return "", "" }, // the node has a slot of its own
	},
	{
		name:    "requirements",
		applies: func(sv *servicePlan) bool { return sv.fits != nil },
		bars:    func(c candidate) bool { return !c.sv.fits[c.i] },
		why: func(c candidate) string {
			r := c.sv.rules[slices.IndexFunc(c.sv.rules, func(r rule) bool { return !r.fits(c.node().Node) })]
			if slices.Contains(c.sv.v.Spec.Constraints, r.name) {
				return "doesn't meet constraint " + r.name
			}
			return "lacks " + r.name
		},
		sum: func(g group) (string, string) {
			return "no other node " + meets(excluding(g[0].sv.rules, g.nodes())...), ""
		},
	},
	{
		name: "down", status: true, unlessSmall: true,
		bars: func(c candidate) bool { return c.node().Status == spec.NodeDown },
		why:  statusOf,
		sum:  func(g group) (string, string) { return g.is("down"), "start " + g.who() },
	},
	{
		name: "not reported", status: true,
		bars: func(c candidate) bool { return c.node().Status != spec.NodeReady },
		why:  statusOf,
		sum:  func(g group) (string, string) { return g.has("not reported yet"), "check the agent on " + g.who() },
	},
	{
		name: "drained", status: true,
		bars: func(c candidate) bool { return c.node().Availability == spec.AvailabilityDrain },
		why:  statusOf,
		sum:  func(g group) (string, string) { return g.is("drained"), "run " + advice.ActivateNode.For(g.one()) },
	},
	{
		name: "paused", status: true,
		bars: func(c candidate) bool { return c.node().Availability != spec.AvailabilityActive },
		why:  statusOf,
		sum:  func(g group) (string, string) { return g.is("paused"), "run " + advice.ActivateNode.For(g.one()) },
	},
	{
		name:    "cut off",
		applies: func(sv *servicePlan) bool { return sv.replaces != nil || sv.onlyReachable },
		bars: func(c candidate) bool {
			n := c.node()
			return c.p.worse(n, c.sv.replaces) || c.sv.onlyReachable && c.p.isolationOf(n, c.sv.nets) > reachable
		},
		why: func(c candidate) string { return cutOffText(c.node()) },
		sum: func(g group) (string, string) {
			doctor := "run 'shoal doctor' on " + g[0].node().Name
			if len(g) == 1 {
				return g.who() + " " + cutOffText(g[0].node()), doctor
			}
			return g.is("cut off from other nodes"), doctor
		},
	},
	{
		name:    "published port",
		applies: func(sv *servicePlan) bool { return len(sv.ports) > 0 },
		bars:    func(c candidate) bool { return c.portHolder() != "" },
		why:     func(c candidate) string { return "has a port of the service published by " + c.portHolder() },
		sum: func(g group) (string, string) {
			return g.has("the published port taken"), "publish another port, or add a node"
		},
		room: func(candidate) int64 { return 1 },
	},
	{
		name:    "replicas per node",
		applies: func(sv *servicePlan) bool { return sv.here != nil },
		bars:    func(c candidate) bool { return c.replicas() >= c.sv.v.Spec.MaxPerNode },
		why:     says("has the maximum of replicas"),
		sum: func(g group) (string, string) {
			sp := &g[0].sv.v.Spec
			return g.has(fmt.Sprintf("the maximum of replicas (%d)", sp.MaxPerNode)),
				"add a node, or allow more with " + advice.AllowMore.For(sp.Name)
		},
		room: func(c candidate) int64 { return int64(c.sv.v.Spec.MaxPerNode - c.replicas()) },
	},
	reserves("CPU", func(r reservation) int64 { return r.nanoCPUs }, spec.FormatCPUs,
		func(service string) string { return advice.ReserveLessCPU.For(service) }),
	reserves("memory", func(r reservation) int64 { return r.memory }, func(n int64) string { return units.BytesSize(float64(n)) },
		func(service string) string { return advice.ReserveLessMemory.For(service) }),
}

func statusOf(c candidate) string { return unavailable(c.node()) }

func says(why string) func(candidate) string { return func(candidate) string { return why } }

// reserves returns the filter of a resource. It bars a node that has less left than a task reserves. A node that
// doesn't say what it has is taken to have enough.
func reserves(name string, of func(reservation) int64, format func(int64) string, less func(service string) string) filter {
	tooLittle := func(g group) string {
		var most int64
		for _, c := range g {
			most = max(most, of(c.free()))
		}
		bound := ""
		if len(g) > 1 {
			bound = "at most "
		}
		return fmt.Sprintf("too little unreserved %s (%s asked, %s%s free)", name, format(of(g[0].sv.need())), bound, format(most))
	}
	return filter{
		name: name, size: true,
		applies: func(sv *servicePlan) bool { return sv.need() != reservation{} },
		bars:    func(c candidate) bool { return of(c.sv.need()) > of(c.free()) },
		why:     func(c candidate) string { return tooLittle(group{c}) },
		sum: func(g group) (string, string) {
			return g.has(tooLittle(g)), "add a node, or reserve less with " + less(g[0].sv.v.Spec.Name)
		},
		room: func(c candidate) int64 {
			if need := of(c.sv.need()); need > 0 {
				return of(c.free()) / need
			}
			return math.MaxInt64
		},
	}
}
