package script

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
)

// This file has the verbs that harm machines and programs, or look into them.

func (s *scenario) powerOff(args []string)  { s.Check(s.named(args[0]).PowerOff()) }
func (s *scenario) stopAgent(args []string) { s.Check(s.named(args[0]).StopAgent()) }
func (s *scenario) boot(args []string)      { s.Check(s.named(args[0]).Boot(len(args) == 1)) }
func (s *scenario) crash(args []string)     { s.harm(args[0], (*sim.Machine).Crash) }
func (s *scenario) sicken(args []string)    { s.harm(args[0], (*sim.Machine).Sicken) }

func (s *scenario) heal([]string) { s.Check(s.world.Heal()) }

func (s *scenario) cut(args []string) {
	c, err := s.world.ParseCut(args)
	s.Check(err)
	s.Check(s.world.Cut(c))
}

func (s *scenario) disk(args []string) { s.Check(s.named(args[0]).HarmDisk(sim.Disk(args[1]))) }

func (s *scenario) copy(args []string) { s.Check(s.world.Copy(s.named(args[0]), len(args) > 1)) }

func (s *scenario) reinstall(args []string) {
	n := s.named(args[0])
	s.Check(errors.Join(n.PowerOff(), n.Erase(), n.Start()))
}

func (s *scenario) harm(task string, do func(*sim.Machine, string) bool) {
	s.Check(world.Await(s.ctx, func() error {
		t, err := s.node.API.RunningTask(s.ctx, task)
		if err != nil {
			return err
		}
		for _, n := range s.world.Nodes {
			if do(n.Machine.(*sim.Machine), t.Id) {
				return nil
			}
		}
		return fmt.Errorf("no machine runs %s", t.Name)
	}))
}

// backends waits until the current node balances a service's first virtual IP over a number of replicas.
func (s *scenario) backends(args []string) {
	services, err := s.node.API.Services(s.ctx, args[0])
	s.Check(err)
	if len(services[0].Vips) == 0 {
		s.Fatalf("%s has no virtual IP", args[0])
	}
	vip, err := netip.ParseAddr(services[0].Vips[0].Addrs[0])
	s.Check(err)
	s.Check(world.Await(s.ctx, func() error {
		all, err := s.node.Machine.(*sim.Machine).Backends(s.ctx)
		if err == nil && len(all[vip]) != s.number(args[1]) {
			err = fmt.Errorf("%s balances %s over %v", s.node.Name, vip, all[vip])
		}
		return err
	}))
}

func (s *scenario) wireGuard(nodes []string) {
	for _, name := range nodes {
		for _, m := range s.machines {
			if m.Name == s.named(name).Name {
				m.WireGuard.Store(true)
			}
		}
	}
}
