package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/plane/fastpath/tc"
	ingressnft "github.com/shoalnet/shoal/internal/plane/ingress/nft"
	policynft "github.com/shoalnet/shoal/internal/plane/policy/nft"
	"github.com/shoalnet/shoal/overlay/vxlan"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip/ipvs"
	vipnft "github.com/shoalnet/shoal/vip/nft"
)

// isolated is set for the process that has a network namespace of its own.
const isolated = "SHOAL_BENCH_ISOLATED"

// endpoints measures one more service in the data plane of one node, with the real kernel and a made-up cluster.
func (b *bench) endpoints(counts []int) (err error) {
	if os.Getenv(isolated) == "" {
		cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), isolated+"=1"), os.Stdout, os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		return cmd.Run()
	}
	underlay := fmt.Sprintf("ip link set lo up && ip link add u0 type veth peer u1 && ip link set u0 up && ip link set u1 up && "+
		"ip addr add %s/24 dev u0", madeUpNodeAddr(0))
	if out, err := exec.Command("sh", "-c", underlay).CombinedOutput(); err != nil {
		return fmt.Errorf("make an underlay: %w: %s", err, out)
	}
	instance := "shoal-" + b.lab
	task := instance + spec.TaskNetnsInfix + "client"
	defer func() { err = errors.Join(err, vxlan.Cleanup(instance), nl.Remove(task)) }()
	if err := nl.Create(task); err != nil {
		return err
	}
	cluster, mended := newMadeUp(task), make(repairs, 1)
	cfg := dataplane.Config{Self: madeUpNode(0), Instance: instance, Sources: cluster, OnPass: mended.note,
		Log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))}
	end, err := b.planes(&cfg)
	if err != nil {
		return err
	}
	defer end()
	d := dataplane.New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { d.Run(ctx, cluster) })
	return b.endpointRows(ctx, d, cluster, mended, counts)
}

// planes gives cfg the planes that an agent would have.
func (b *bench) planes(cfg *dataplane.Config) (end func(), err error) {
	notices, err := nl.Listen("")
	if err != nil {
		return nil, err
	}
	cfg.VIP = vipnft.New(vipnft.Config{Notices: notices})
	if b.dataPath == "ipvs" {
		if err := ipvs.Probe(); err != nil {
			notices.Close()
			return nil, err
		}
		cfg.VIP = ipvs.New(ipvs.Config{Notices: notices})
	}
	ends := []func() error{func() error { notices.Close(); return nil }}
	if b.fastPath != "off" && tc.Probe() == nil {
		parts := tc.Config{Notices: notices}
		if sockets, err := tc.NewSockets(cfg.Instance); err == nil {
			parts.Sockets, cfg.Sockets, ends = sockets, sockets, append(ends, sockets.Close)
		}
		fast := tc.New(parts)
		cfg.FastPath, ends = fast, append(ends, fast.Close)
	}
	wires := vxlan.New(vxlan.Config{Instance: cfg.Instance, Notices: notices, FastPath: cfg.FastPath != nil})
	cfg.Overlay, cfg.Watch = wires, wires.Watch
	cfg.Ingress = ingressnft.New(ingressnft.Config{Instance: cfg.Instance, Notices: notices})
	cfg.Policy = policynft.New(policynft.Config{Notices: notices})
	return func() {
		for _, end := range ends {
			_ = end() // the process ends, and these with it
		}
	}, nil
}

func (b *bench) endpointRows(ctx context.Context, d *dataplane.Dataplane, cluster *madeUp, mended repairs,
	counts []int,
) error {
	// apply returns how long the kernel takes to follow some steps, and the CPU time of them and of a pause.
	apply := func(steps []func(), pause time.Duration) (took, cpu float64, err error) {
		ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
		defer cancel()
		before, start := ownCPU(), time.Now()
		for _, step := range steps {
			step()
			if err := d.Applied(ctx); err != nil {
				return 0, 0, err
			}
		}
		took = time.Since(start).Seconds()
		time.Sleep(pause)
		for _, p := range d.Planes() {
			if failed := p.Failed(); len(failed) > 0 {
				return 0, 0, fmt.Errorf("%s: %s", failed[0].Op, failed[0].Err)
			}
		}
		return took, (ownCPU() - before).Seconds(), nil
	}
	fmt.Printf("| %s: services, endpoints | one more, until it is in the kernel, s | ratio | its CPU, s | ratio | idle, %% of a core | "+
		"loading them, s | repair, s |\n|---|---|---|---|---|---|---|---|\n", b.dataPath)
	var firstTook, firstCPU float64
	for _, n := range counts {
		say("%d services", n)
		filled, _, err := apply(cluster.grow(max(0, n-cluster.services)), b.settleTime())
		if err != nil {
			return err
		}
		_, idle, err := apply(nil, b.idleTime())
		if err != nil {
			return err
		}
		var times, cpus []float64
		for range 2*b.rounds + 1 {
			took, cpu, err := apply(cluster.grow(1), time.Second)
			if err != nil {
				return err
			}
			times, cpus = append(times, took), append(cpus, cpu)
		}
		took, cpu := median(times), median(cpus)
		if firstTook == 0 {
			firstTook, firstCPU = took, cpu
		}
		repair, err := b.repair(mended)
		if err != nil {
			return err
		}
		fmt.Printf("| %d, %d | %.3f | %.1f | %.3f | %.1f | %.1f | %.1f | %.1f |\n", n, n*madeUpReplicas,
			took, took/firstTook, cpu, cpu/firstCPU, 100*idle/b.idleTime().Seconds(), filled, repair)
	}
	fmt.Println()
	return nil
}

func ownCPU() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for wrong arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
