package viptest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// canary makes the endpoint addr(b) of a service its canary, until the service is made anew.
func (w *world) canary(v, b, percent int) {
	w.view.Services = slices.Clone(w.view.Services)
	for i := range w.view.Services {
		if s := &w.view.Services[i]; s.ID == fmt.Sprintf("svc%d", v) {
			s.Canary = &spec.Canary{State: spec.CanaryRunning, Percent: percent, Tag: fmt.Sprintf(".%d", b)}
		}
	}
}

// testCanary: a canary gets its share of real connections in each mode, and none after a rollback.
func testCanary(t *testing.T, l *lab) {
	n := 200
	if !l.h.Native {
		n = 40
	}
	set := func(b spec.Balance, percent int, backends ...int) {
		t.Helper()
		l.service(2, backends...)
		l.options(2, b)
		l.canary(2, 103, percent)
		l.converge()
	}
	reached := func(n int) (canary int) {
		t.Helper()
		for range n {
			id, _, err := who(l.client(), l.at(2))
			if err != nil {
				t.Fatal(err)
			}
			if id == "3" {
				canary++
			}
		}
		return canary
	}
	for _, percent := range []int{10, 75} {
		set(spec.Balance{}, percent, 101, 102, 103)
		if got := reached(n); got != n*percent/100 {
			t.Errorf("a canary of %d%% got %d of %d connections", percent, got, n)
		}
	}
	set(spec.Balance{Mode: spec.BalanceRandom}, 90, 101, 102, 103)
	if got := reached(n); float64((got-n*9/10)*(got-n*9/10)) > 36*float64(n)*0.09 { // six standard deviations
		t.Errorf("mode random: a canary of 90%% got %d of %d connections", got, n)
	}
	if slices.Contains(l.h.can(), spec.BalanceLeastConn) {
		set(spec.Balance{Mode: spec.BalanceLeastConn}, 10, 101, 102, 103)
		open := map[string]int{}
		for range 20 {
			open[mustOpen(t, l.client(), 0, l.at(2)).id]++
		}
		if open["3"] < 1 || open["3"] > 3 { // connections of earlier tests count a little
			t.Errorf("mode least-conn: a canary of 10%% has %d of 20 open connections", open["3"])
		}
	}
	for _, b := range []spec.Balance{{Mode: spec.BalanceHash}, {Affinity: spec.DefaultAffinity}} {
		for _, percent := range []int{100, 0} {
			set(b, percent, 101, 102, 103)
			if got := reached(4); got != 4*percent/100 {
				t.Errorf("%+v: a canary of %d%% got %d of 4 connections", b, percent, got)
			}
		}
	}
	if set(spec.Balance{}, 10, -101, 103); reached(4) != 4 {
		t.Error("the canary doesn't get everything, though the old version has no ready replica")
	}
}
