package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/chaos/observer"
)

// This file is the observer's eyes. It asks from the clients' namespaces, and reads /proc. It gives Shoal no command.

// followTime is how long a change may take that its command doesn't wait for, or that a fault delays.
const followTime = 20 * time.Second

// look finds the processes of a service, and asks it from each connected node. No fault begins or ends meanwhile.
func (r *deploys) look(ctx context.Context, a *app) (observer.Sight, error) {
	r.scene.RLock()
	defer r.scene.RUnlock()
	s := observer.Sight{Away: r.away}
	nodes := r.nodesOfNamespaces()
	processes, err := r.journal.Processes(a.name)
	if err != nil {
		return s, err
	}
	s.Processes = processes
	for i, p := range s.Processes {
		if nodes[p.Netns] == "" { // its namespace is new
			nodes = r.nodesOfNamespaces()
		}
		s.Processes[i].Node = nodes[p.Netns]
	}
	answers := make([][]observer.Answer, len(r.w.lab.NodeList))
	var asking sync.WaitGroup
	for i, n := range r.w.lab.NodeList {
		if slices.Contains(r.away, n.Name) || slices.Contains(r.blind, n.Name) {
			continue
		}
		asking.Go(func() { answers[i] = r.askFrom(ctx, n.Name, a) })
	}
	asking.Wait()
	s.Answers = slices.Concat(answers...)
	r.w.count.Lock()
	defer r.w.count.Unlock()
	r.w.Looks++
	r.w.Requests += len(s.Answers)
	return s, nil
}

// nodesOfNamespaces returns the node of each task's namespace, by the name that /proc has for it. A copy counts as its original.
func (r *deploys) nodesOfNamespaces() map[string]string {
	machines := r.w.lab.Nodes()
	for _, c := range r.w.lab.Copies {
		machines = append(machines, lab.Node{Name: c.CopyOf, Netns: c.Netns})
	}
	nodes := map[string]string{}
	for _, n := range machines {
		names, _ := nl.List(n.Netns + "-task-")
		for _, name := range names {
			var file syscall.Stat_t
			if err := syscall.Stat(nl.Path(name), &file); err == nil {
				nodes[fmt.Sprintf("net:[%d]", file.Ino)] = n.Name
			}
		}
	}
	return nodes
}

// askFrom asks a service's virtual IP often enough to meet all replicas, and then each address of tasks.NAME.
func (r *deploys) askFrom(ctx context.Context, node string, a *app) (answers []observer.Answer) {
	ns, err := r.w.namespaceOf(node, r.w.client(node))
	if err != nil {
		return []observer.Answer{{From: node, To: a.name, Err: err}}
	}
	for name, times := range map[string]int{a.name: 2 * mostReplicas, "tasks." + a.name: 1} {
		addrs, _, err := ask(ctx, ns, name+".default")
		if len(addrs) == 0 {
			answers = append(answers, observer.Answer{From: node, To: name, Err: fmt.Errorf("the name has no address: %v", orNothing(err))})
		}
		for _, addr := range addrs {
			for range times {
				who, err := identify(ctx, ns, netip.AddrPortFrom(netip.MustParseAddr(addr), 80))
				answers = append(answers, observer.Answer{From: node, To: name + " " + addr, Host: who.Host, Version: who.Version, Err: err})
				if err != nil {
					break
				}
			}
		}
	}
	return answers
}

// holds checks a claim that a command has waited for. Only a fault or a drain gives missing or surplus replicas more time.
func (r *deploys) holds(ctx context.Context, a *app, claim observer.Claim, why string) bool {
	s, err := r.look(ctx, a)
	if err == nil {
		err = claim.Stale(s)
	}
	if err == nil {
		err = claim.Unmet(s)
		if err != nil && (r.isTroubled() || time.Now().UnixMilli() < r.movesUntil.Load()) {
			return r.comes(ctx, a, claim, followTime, why)
		}
	}
	return r.verdict(ctx, err, "%s, so want %s", why, claim)
}

// comes checks that a claim holds within some time.
func (r *deploys) comes(ctx context.Context, a *app, claim observer.Claim, limit time.Duration, why string) bool {
	began := time.Now()
	err := until(ctx, scaled(limit), func() error {
		s, err := r.look(ctx, a)
		if err != nil {
			return err
		}
		if r.excusesSilence() {
			s.Answers = slices.DeleteFunc(s.Answers, func(a observer.Answer) bool { return a.Err != nil })
		}
		return errors.Join(claim.Stale(s), claim.Unmet(s))
	})
	return r.verdict(ctx, err, "%s, so want %s after %s", why, claim, time.Since(began).Round(time.Second))
}

// verdict reports a problem if err is one, and returns whether the round goes on.
func (r *deploys) verdict(ctx context.Context, err error, format string, args ...any) bool {
	if err != nil && ctx.Err() == nil {
		r.problem("%s:\n    %s", fmt.Sprintf(format, args...), strings.ReplaceAll(err.Error(), "\n", "\n    "))
	}
	return err == nil
}
