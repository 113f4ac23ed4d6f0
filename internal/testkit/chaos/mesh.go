package chaos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"

	meshprocess "github.com/shoalnet/shoal/internal/feature/mesh/process"
	"github.com/shoalnet/shoal/internal/lab"
)

// This file has the labs with the mesh, and their faults.

// layouts are the sites of a lab with the mesh, of which the seed chooses one. All sites have the same private range.
// The managers node2 and node3 are always behind NATs. node1 and the workers from node5 on are the relays.
var layouts = [][]lab.Site{
	{{Name: "home", Nodes: []string{"node2", "node4"}}, {Name: "office", Nodes: []string{"node3"}, NAT: lab.NATRandom}},
	{{Name: "home", Nodes: []string{"node2"}}, {Name: "shop", Nodes: []string{"node3"}},
		{Name: "office", Nodes: []string{"node4"}, NAT: lab.NATRandom}},
	{{Name: "home", Nodes: []string{"node2", "node4"}}, {Name: "office", Nodes: []string{"node3"}, NoUDP: true}},
}

func (o Options) sites() []lab.Site {
	if !o.Mesh {
		return nil
	}
	return layouts[o.Seed%uint64(len(layouts))]
}

func (w *world) saySites() {
	for _, r := range w.lab.Sites {
		w.say("site %s: %s, NAT %s, UDP %s", r.Name, strings.Join(r.Nodes, ","), r.NAT, udpState(r.NoUDP))
	}
}

func udpState(blocked bool) string {
	if blocked {
		return "blocked"
	}
	return "open"
}

// public returns the nodes that the outside can reach. In a mesh, these are the relays.
func (w *world) public() []string {
	return slices.DeleteFunc(sorted(w.model.nodes), func(n string) bool { return w.labNode(n).Site != "" })
}

// outsideOf returns a namespace outside of the cluster that reaches a node's address.
func (w *world) outsideOf(n lab.Node) string {
	if r, err := w.lab.Router(n.Site); err == nil {
		return r.Netns
	}
	return w.underlay()
}

// changeSite changes a site until the fault is healed. undo gets the settings from before.
func (w *world) changeSite(ctx context.Context, name string, edit func(*lab.Site), undo func(s *lab.Site, was lab.Site)) (*fault, error) {
	was, err := w.lab.Router(name)
	if err != nil {
		return nil, err
	}
	heal := func(ctx context.Context) error {
		return w.lab.ChangeSite(ctx, name, func(s *lab.Site) { undo(s, was.Site) })
	}
	return &fault{nodes: was.Nodes, heal: heal}, w.lab.ChangeSite(ctx, name, edit)
}

// newPublicAddress gives a site another public address and an empty NAT.
func (w *world) newPublicAddress(ctx context.Context) (*fault, error) {
	site := pick(w, w.lab.Sites).Name
	to, err := w.lab.ReaddressSite(ctx, site)
	w.say("  fault: site %s gets the public address %s", site, to)
	return nil, err
}

// switchUDP blocks a site's UDP, or opens it if the site has none.
func (w *world) switchUDP(ctx context.Context) (*fault, error) {
	r := pick(w, w.lab.Sites)
	w.say("  fault: UDP of site %s is %s", r.Name, udpState(!r.NoUDP))
	return w.changeSite(ctx, r.Name, func(s *lab.Site) { s.NoUDP = !r.NoUDP }, func(s *lab.Site, was lab.Site) { s.NoUDP = was.NoUDP })
}

// killRelay takes the power of the relay that most ways pass, if another is left.
func (w *world) killRelay(ctx context.Context) (*fault, error) {
	well := w.well()
	relays := slices.DeleteFunc(w.public(), func(n string) bool { return !slices.Contains(well, n) })
	if len(relays) < 2 {
		return nil, errNobody
	}
	n, uses := pick(w, relays), map[string]int{}
	nodes, _ := list[struct{ Ways []struct{ Via string } }](ctx, w, w.manager(), "node", "ls") // other faults may prevent it
	for _, node := range nodes {
		for _, way := range node.Ways {
			uses[way.Via]++
		}
	}
	for _, relay := range relays {
		if uses[relay] > uses[n] {
			n = relay
		}
	}
	w.say("  fault: %s, the relay of %d ways, loses its power", n, uses[n])
	return w.fell(ctx, n, true)
}

// killMesh kills the process that carries a node's packets. Its agent starts another.
func (w *world) killMesh(context.Context) (*fault, error) {
	n, err := w.victim()
	if err != nil {
		return nil, err
	}
	pids, err := meshprocess.PIDs(w.labNode(n).Dir)
	if err != nil || len(pids) != 1 {
		return nil, fmt.Errorf("%s has the mesh processes %v, want one: %v", n, pids, orNothing(err))
	}
	w.say("  fault: kill -9 of %s's mesh process", n)
	return nil, syscall.Kill(pids[0], syscall.SIGKILL)
}
