package chaos

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// This file has the front door: a floating address that lasts for the whole run, routes, and canaries.

// front returns the floating address. It is far from the nodes, and from the routers, which count down from the outside.
func (w *world) front() netip.Addr {
	a := w.lab.Subnet().Addr().As4()
	a[3] = 64
	return netip.AddrFrom4(a)
}

func (w *world) openDoor(ctx context.Context) error {
	args := []string{w.lab.Binary, "address", "create", "front", w.front().String()}
	for _, n := range w.lab.NodeList {
		if n.Site != "" {
			args = append(args, "--constraint", "node.name!="+n.Name)
		}
	}
	_, err := w.lab.Run(ctx, "node1", args...)
	return err
}

// doorCommand moves the address, or begins a canary. Neither changes the model: the next quiet point ends all canaries.
func (w *world) doorCommand(ctx context.Context) {
	names := w.model.sureServices()
	if len(names) == 0 || w.rng.IntN(2) == 0 {
		w.shoal(ctx, "address", "move", "-d", "front", pick(w, w.public()))
		return
	}
	share := pick(w, []string{"10%", "50%"})
	w.shoal(ctx, "svc", "update", "-d", "--canary", share, "--env-add", w.model.name("CANARY="), pick(w, names))
}

// hasCanary reports whether two versions of the service run.
func (s svcInfo) hasCanary() bool { return s.Canary.State == "starting" || s.Canary.State == "running" }

// endCanaries promotes or rolls back each canary. It returns an error if there was one, so that the caller looks again.
func (w *world) endCanaries(ctx context.Context, l lists) (err error) {
	for _, s := range l.svcs {
		if s.hasCanary() {
			w.shoal(ctx, "svc", pick(w, []string{"promote", "rollback"}), "-d", s.Spec.Name)
			err = errors.New("canaries were ended")
		}
	}
	return err
}

// mayHold reports whether one of some nodes is on the address's link, and isn't drained. A drained node is never the last resort for an address.
func (w *world) mayHold(nodes []string) bool {
	return slices.ContainsFunc(nodes, func(name string) bool {
		n, known := w.model.nodes[name]
		return known && n.availability != "drain" && w.labNode(name).Site == ""
	})
}

// checkHolder wants the address in the kernel of exactly one node, which isn't drained, and which 'address ls' names.
func (w *world) checkHolder(ctx context.Context) error {
	var have []string
	for _, n := range w.lab.NodeList {
		out, err := w.lab.Run(ctx, n.Name, "ip", "-o", "address", "show", "to", w.front().String())
		if err != nil {
			return err
		}
		if strings.TrimSpace(out) != "" {
			have = append(have, n.Name)
		}
	}
	shown, err := list[struct{ Holders []string }](ctx, w, w.caughtUp, "address", "ls")
	switch {
	case err != nil:
		return err
	case len(have) != 1 || len(shown) != 1 || !slices.Equal(shown[0].Holders, have):
		return fmt.Errorf("the floating address is on %v, and 'address ls' shows %v: want one node", have, shown)
	case w.model.nodes[have[0]].availability == "drain":
		return fmt.Errorf("the floating address is on %s, which is drained", have[0])
	}
	return nil
}

// probeDoor asks for a service's ports and routes at the floating address, from outside.
func (w *world) probeDoor(ctx context.Context, f *findings, s svcInfo, hosts []string) {
	for _, p := range s.Ports {
		what := fmt.Sprintf("port %d of %s at the floating address", p.Published, s.Spec.Name)
		f.balanced(ctx, what, w.underlay(), netip.AddrPortFrom(w.front(), uint16(p.Published)), hosts, !s.hasCanary())
	}
	for _, r := range s.Spec.Routes {
		if len(hosts) > 0 && !f.enough() {
			if err := w.probeRoute(ctx, f, r.Host, hosts); err != nil {
				f.add("route "+r.Host, "%v", err)
			}
		}
	}
}

// probeRoute wants HTTPS requests on one connection to be answered by running replicas, with a valid certificate.
func (w *world) probeRoute(ctx context.Context, f *findings, host string, hosts []string) error {
	if w.routeCA == nil {
		pem, err := w.lab.Run(ctx, w.model.managers()[0], w.lab.Binary, "route", "ca")
		if err != nil {
			return err
		}
		w.routeCA = x509.NewCertPool()
		w.routeCA.AppendCertsFromPEM([]byte(pem))
	}
	client := http.Client{Timeout: scaled(requestTime), Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: w.routeCA},
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return nl.Dial(ctx, w.underlay(), "tcp", netip.AddrPortFrom(w.front(), 443))
		},
	}}
	defer client.CloseIdleConnections()
	for range 2 * len(hosts) {
		f.asked(1)
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+host+"/", nil)
		if err != nil {
			return err
		}
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		var answer struct{ Host string }
		err = errors.Join(json.NewDecoder(resp.Body).Decode(&answer), resp.Body.Close())
		if err != nil || !slices.Contains(hosts, answer.Host) {
			return fmt.Errorf("%s from %q, want one of %v", resp.Status, answer.Host, hosts)
		}
	}
	return nil
}
