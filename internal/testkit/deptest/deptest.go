// Package deptest says which package of Shoal may import what, and why. Its test
// holds the tree against it; the arrows are drawn in docs/ARCHITECTURE.md.
package deptest

import (
	"slices"
	"strings"
)

// Module is the path that every package of Shoal begins with.
const Module = "github.com/shoalnet/shoal"

// A Rule keeps the packages that From matches from importing what To matches,
// unless one of Except matches the importer. Patterns are paths relative to
// Module for our own packages, import paths for others; "..." at the end takes
// everything below, too, and "*" stands for one folder.
type Rule struct {
	From, To string
	Except   []string
	Allow    []string // imports that To matches, and that are allowed all the same
	Across   bool     // it doesn't apply within one feature
	Why      string
}

// Rules are all there are.
var Rules = slices.Concat(byFolder(), []Rule{
	{From: "...", To: "./cmd/...", Except: []string{"./cmd/shoal/..."},
		Why: "commands are for people; what two of them need goes into a package"},
	{From: "...", To: "./integration", Why: "it holds tests only"},
	{From: "...", To: "./internal/testkit/...", Except: []string{"./internal/testkit/...", "./internal/tools/...", "./integration/..."},
		Why: "no test code in the binary"},
	{From: "./spec", To: "./...", Allow: []string{"./internal/base/sorted", "./internal/base/levels", "./internal/base/printable",
		"./internal/feature/routes/routeopt"}, Why: "plain values: everything imports spec"},
	{From: "./internal/base/printable", To: "./...", Why: "spec imports it"},
	{From: "./internal/base/sorted", To: "./...", Why: "spec imports it"},
	{From: "./internal/feature/routes/routeopt", To: "./...", Why: "spec imports it"},
	{From: "./internal/testkit/chaos/history", To: "./...", Why: "the checker shares no code with what it checks"},
	{From: "./internal/testkit/chaos/observer", To: "./...", Allow: []string{"./internal/kernel/proc"}, Why: "the observer never asks Shoal"},
	{From: "./internal/testkit/records", To: "./...", Allow: []string{"./internal/testkit/app"}, Why: "the observer never asks Shoal"},
	{From: "./internal/testkit/chaos/workload", To: "./control/...", Why: "its clients are users like any other"},
	{From: "./reconcile/...", To: "./...", Except: []string{"./reconcile/..."}, Why: "the loop knows no plane"},
	{From: "./runtime", To: "./runtime/...", Why: "the interface does not know its implementations"},
	{From: "./control/state", To: "./control", Why: "the state machine is pure: raft calls it, it does not call raft"},
	{From: "...", To: "./agent", Except: []string{"./cmd/shoal", "./cmd/shoal/internal/linux/agentcmd", "./agent/...", "./internal/testkit/fleet/..."}, Why: "the agent joins the others; none of them knows it"},
	{From: "./docker/...", To: "./control/...", Why: "who comes by Docker's API is a user like any other: package client asks the managers"},
	{From: "./stack/...", To: "./control/...", Why: "who deploys a stack is a user like any other: package client asks the managers"},
	{From: "./ui", To: "./control/...", Why: "who looks at the page is a user like any other: package client asks the managers"},
	{From: "./internal/api/...", To: "./docker/...", Why: "client is for Shoal's own API; what speaks Docker's uses it"},
	{From: "...", To: "./api/shoal/v1/shoalv1connect", Except: []string{"./examples/..."},
		Why: "it takes 30 s to compile, and 2 s more in each package that can reach it: use internal/api/rpc"},
	{From: "...", To: "./client", Except: publicClient,
		Why: "its Client takes 2 s to compile in each package that can reach it: use internal/api/client"},
	{From: "...", To: "./internal/api/typed", Except: append([]string{"./client", "./api/..."}, publicClient...),
		Why: "its interfaces take 2 s to compile in each package that can reach them: use internal/api/rpc"},
	{From: "...", To: "./dataplane", Except: []string{"./agent/...", "./internal/node/...", onNode,
		"./cmd/shoal/internal/linux/agentcmd", "./internal/tools/bench"},
		Why: "the data plane joins its planes; none of them knows it"},
	{From: "./dataplane", To: "./control/...", Why: "the agent hands over what the managers said"},
	{From: "./internal/feature/routes/server", To: "./...", Allow: []string{"./internal/feature/routes/wire", "./internal/feature/routes/routing", "./internal/base/sleep", "./spec",
		"./internal/feature/routes/routeopt", "./internal/feature/routes/htpasswd", "./internal/feature/routes/certpem"},
		Why: "the proxy faces the Internet, and knows only what its agent sends"},
	{From: "./internal/feature/floating/election", To: "./...", Why: "the election is pure: the agent tells it all that it needs"},

	// Siblings: the agent introduces them to each other.
	sibling("./overlay/...", "./vip/..."), sibling("./overlay/...", "./ingress/..."), sibling("./overlay/...", "./dns/..."),
	sibling("./vip/...", "./overlay/..."), sibling("./vip/...", "./ingress/..."), sibling("./vip/...", "./dns/..."),
	sibling("./ingress/...", "./overlay/..."), sibling("./ingress/...", "./vip/..."), sibling("./ingress/...", "./dns/..."),
	sibling("./fastpath/...", "./overlay/..."), sibling("./fastpath/...", "./vip/..."), sibling("./fastpath/...", "./ingress/..."),
	sibling("./policy/...", "./overlay/..."), sibling("./policy/...", "./vip/..."), sibling("./policy/...", "./ingress/..."), sibling("./overlay/...", "./policy/..."),
	sibling("./dns/...", "./overlay/..."), sibling("./dns/...", "./vip/..."), sibling("./dns/...", "./gossip/..."), sibling("./dns/...", "./control/..."),
	sibling("./gossip/...", "./control/..."), sibling("./gossip/...", "./dns/..."), sibling("./gossip/...", "./overlay/..."), sibling("./gossip/...", "./vip/..."),
	sibling("./control/...", "./gossip/..."), sibling("./control/...", "./overlay/..."), sibling("./control/...", "./vip/..."), sibling("./control/...", "./dns/..."),

	// One importer each: what a library is changed for is then one package.
	{From: "...", To: "github.com/hashicorp/memberlist", Except: []string{"./gossip/..."}, Why: "gossip hides memberlist"},
	{From: "...", To: "github.com/miekg/dns", Except: []string{"./dns/...", "./internal/tools/bench",
		"./internal/feature/routes/onleader/dnschallenge"}, Why: "dns hides miekg/dns"},
	{From: "...", To: "github.com/mholt/acmez/v3/acme", Except: []string{"./internal/feature/routes/onleader/routecerts"},
		Why: "only the leader orders certificates"},
	{From: "...", To: "github.com/hashicorp/raft", Except: []string{"./control", "./control/internal/rafttimers", "./control/internal/diskguard", "./control/internal/boltwipe"}, Why: "control hides raft"},
	{From: "...", To: "crypto/tls", Except: []string{"./peer", "./ui", "./internal/feature/routes/certpem", "./internal/feature/routes/server",
		"./internal/feature/routes/onleader/routecerts", feature + "evidence/host", // evidence: for the request of a trace
		"./internal/testkit/chaos", "./cmd/shoal/internal/contexts"}, // contexts: for HTTPS proxies, and as Docker's client
		Why: "one listener and one dialer between nodes, and one listener for browsers"},
	{From: "...", To: "github.com/containerd/containerd/v2/client", Except: []string{"./runtime/container"}, Why: "runtime/container hides containerd"},
	{From: "...", To: "github.com/containernetworking/cni/pkg/skel", Except: []string{"./cni"}, Why: "package cni is the plugin"},
	{From: "...", To: "github.com/moby/moby/client", Except: []string{"./docker/engine"}, Why: "docker/engine is all that asks a Docker Engine"},
	{From: "...", To: "github.com/mdlayher/packet", Except: []string{"./internal/feature/floating/announce/host"},
		Why: "only announce/host opens packet sockets"},
	{From: "...", To: "github.com/moby/ipvs", Except: []string{"./vip/ipvs"}, Why: "vip/ipvs hides moby/ipvs and what it lacks"},
	{From: "...", To: "github.com/cilium/ebpf", Except: []string{"./fastpath/tc", feature + "plaintcp/host", feature + "evidence/host", "./internal/tools/bench"},
		Why: "only these packages have programs in the kernel, or time them"},
	{From: "...", To: "github.com/vishvananda/netlink", Except: kernel, Why: "only these packages open netlink sockets"},
	{From: "...", To: "github.com/google/nftables", Except: kernel, Why: "only these packages open netlink sockets"},
	{From: "...", To: "github.com/anishathalye/porcupine", Except: []string{"./internal/testkit/chaos/history"},
		Why: "history hides porcupine"},
	{From: "...", To: "github.com/spf13/cobra", Except: []string{"./cmd/shoal/..."}, Why: "the command line is cmd/shoal's"},
	{From: "...", To: "golang.org/x/exp/apidiff", Except: []string{"./internal/tools/compat"},
		Why: "only compat compares exported names"},
	{From: "...", To: "github.com/google/licensecheck", Except: []string{"./internal/tools/licenses"},
		Why: "its texts are large, and only the packages' build needs them"},
	{From: "./internal/tools/compat", To: "./...", Why: "the checker must build when what it checks doesn't"},
	{From: "...", To: "testing", Why: "no test code in the binary"},
})

// publicClient are the packages that may name the public client: those with exported names that take one, and their
// callers.
var publicClient = []string{
	"./agent", "./docker/api", "./docker/engine", "./stack", "./trace", "./ui", "./examples/...",
	"./cmd/shoal/internal/linux/agentcmd", "./cmd/shoal/internal/stackcmd", "./cmd/shoal/internal/uicmd", "./cmd/shoal/internal/watchcmd",
	"./internal/testkit/fleet/sim", "./internal/tools/meaning",
}

// kernel are the packages that speak netlink.
var kernel = []string{
	"./internal/kernel/nl", "./internal/kernel/nft/...", "./internal/diagnosis/walk", "./internal/diagnosis/hostrules", "./lab",
	"./overlay/vxlan", "./vip/internal/...", "./vip/ipvs", "./vip/nft", "./ingress/nft", "./policy/nft", "./fastpath/tc",
	"./flows/conntrack", "./requests/kernel",
	feature + "*/nft", feature + "*/*/nft", feature + "*/host", feature + "*/*/host", feature + "mesh/process",
}

func sibling(from, to string) Rule {
	return Rule{From: from, To: to, Why: "siblings never import each other; the agent introduces them"}
}

// Broken returns the rules that the import of to by from breaks. Both are full
// import paths.
func Broken(from, to string) []Rule {
	from, to = short(from), short(to)
	var out []Rule
	for _, r := range Rules {
		if !match(r.From, from) || !match(r.To, to) || r.Across && featureOf(from) == featureOf(to) {
			continue
		}
		excepted := false
		for _, e := range r.Except {
			excepted = excepted || match(e, from)
		}
		for _, a := range r.Allow {
			excepted = excepted || match(a, to)
		}
		if !excepted {
			out = append(out, r)
		}
	}
	return out
}

// short writes our own paths relative to Module.
func short(path string) string {
	if path == Module {
		return "."
	}
	if rest, ok := strings.CutPrefix(path, Module+"/"); ok {
		return "./" + rest
	}
	return path
}

func match(pattern, path string) bool {
	want, have := strings.Split(pattern, "/"), strings.Split(path, "/")
	for i, folder := range want {
		if folder == "..." {
			return true
		}
		if i == len(have) || folder != "*" && folder != have[i] {
			return false
		}
	}
	return len(want) == len(have)
}
