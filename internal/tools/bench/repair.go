package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/spec"
)

// repairs gets a signal when the plane of virtual IPs has changed the kernel.
type repairs chan struct{}

func (r repairs) note(plane string, p reconcile.Pass) {
	if plane == "vip" && p.Ops > 0 && p.Clean() {
		select {
		case r <- struct{}{}:
		default:
		}
	}
}

// repair removes the made-up cluster's first virtual IP from the load balancer, and returns the seconds until it is back.
func (b *bench) repair(mended repairs) (float64, error) {
	damage := []string{"nft", fmt.Sprintf("delete element ip shoal-vip vips { %s }", madeUpAddr(0))}
	if b.dataPath == "ipvs" {
		mark, _ := madeUpNetwork.VIPMark(madeUpAddr(0))
		damage = []string{"ipvsadm", "-D", "-f", fmt.Sprint(mark)}
	}
	select {
	case <-mended: // of an earlier change
	default:
	}
	at := place(spec.OverlayNetns("shoal-"+b.lab, madeUpNetwork))
	if out, err := at.plain(damage...).CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%v: %w: %s", damage, err, out)
	}
	start := time.Now()
	select {
	case <-mended:
		return time.Since(start).Seconds(), nil
	case <-time.After(5 * time.Minute):
		return 0, errors.New("a removed virtual IP is not back after five minutes")
	}
}
