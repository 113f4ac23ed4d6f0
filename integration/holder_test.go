package integration

import (
	"bufio"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// The floating address of these tests, and its published port.
const (
	held4, held6         = "172.30.0.100", "fd00:172:30::100"
	heldPort4, heldPort6 = held4 + ":8080", "[" + held6 + "]:8080"
)

// holderLab returns a lab with both families, and a service with a replica on each node.
func holderLab(t *testing.T, name string, o lab.Options) site {
	t.Helper()
	o.IP = lab.Dual
	s := own(t, name, o)
	s.publishOnEachNode()
	return s
}

func (s site) publishOnEachNode() {
	s.Helper()
	s.ok("node1", "shoal net create --subnet 10.9.0.0/24 --subnet fd00:9::/64 app")
	s.ok("node1", "shoal svc create --name web --mode global --network app --publish 8080:80 -- %s/whoami", bin)
}

// outsideOK runs a shell script in the namespace of the lab's switch and router.
func (s site) outsideOK(script string, args ...any) string {
	s.Helper()
	script = fmt.Sprintf(script, args...)
	out, err := exec.Command("ip", "netns", "exec", s.underlayNetns(), "sh", "-ec", script).CombinedOutput()
	if err != nil {
		s.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// having returns the nodes that have an address on a device that is up.
func (s site) having(addr, device string) (nodes []string) {
	for _, n := range s.NodeList {
		if s.on(n.Name, "ip", "-o", "addr", "show", "up", "dev", device, "to", addr).out != "" {
			nodes = append(nodes, n.Name)
		}
	}
	return nodes
}

// soleHolder waits until one node has both addresses, which is none of those named, and returns it.
func (s site) soleHolder(not ...string) (node string) {
	s.Helper()
	s.eventually(time.Minute, func() error {
		v4, v6 := s.having(held4, "eth0"), s.having(held6, "eth0")
		if len(v4) != 1 || !slices.Equal(v4, v6) || slices.Contains(not, v4[0]) {
			return fmt.Errorf("%v have %s, and %v have %s; want one node other than %v", v4, held4, v6, held6, not)
		}
		node = v4[0]
		return nil
	})
	return node
}

// staysAt fails the test unless a node is the only holder.
func (s site) staysAt(node, after string) {
	s.Helper()
	if got := s.soleHolder(); got != node {
		s.Fatalf("%s: %s has the address, want %s", after, got, node)
	}
}

// besides returns the lab's other nodes.
func (s site) besides(node string) (names []string) {
	for _, n := range s.NodeList {
		if n.Name != node {
			names = append(names, n.Name)
		}
	}
	return names
}

func (s site) macOf(node string) string {
	s.Helper()
	return strings.Fields(s.ok(node, "ip -br link show eth0"))[2]
}

// allStandBy waits until the leader lists all other nodes as standbys.
func (s site) allStandBy(holder string) {
	s.Helper()
	s.eventually(time.Minute, func() error {
		r := s.on(holder, "shoal", "address", "inspect", "--format", "{{len .Holders}} {{len .Standbys}}", "public")
		if want := fmt.Sprint("1 ", len(s.NodeList)-1); strings.TrimSpace(r.out) != want {
			return fmt.Errorf("holders and standbys: %+v, want %s", r, want)
		}
		return nil
	})
}

// doctorNames waits until doctor says something on a node.
func (s site) doctorNames(node, text string) {
	s.Helper()
	s.eventually(time.Minute, func() error {
		if out := s.on(node, "shoal", "doctor").out; !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			return fmt.Errorf("doctor on %s doesn't say %q:\n%s", node, text, out)
		}
		return nil
	})
}

// testAddressOutlivesItsHolder moves an address, kills its holder's agent, and then its holder, which is the only
// manager.
func testAddressOutlivesItsHolder(t *testing.T, s site) {
	s.publishOnEachNode()
	s.ok("node1", "shoal address create public %s %s", held4, held6)
	v := s.visit(heldPort4, heldPort6)
	s.ok("node1", "shoal address move public node2")
	s.ok("node1", "shoal address move public node1")
	s.staysAt("node1", "after a move")
	v.lostNothing("moves")
	for to, from := range map[string]string{"172.30.0.254": "172.30.0.1", "fd00:172:30::fe": "fd00:172:30::1"} {
		if got := s.ok("node1", "ip route get %s", to); !strings.Contains(got, "src "+from+" ") {
			t.Errorf("the holder doesn't send from its own address: %s", got)
		}
	}

	claims := s.captureClaims(held4, held6)
	s.must(s.KillAgent("node1"))
	v.lostNothing("kill -9 of the agent")
	s.must(s.Start(t.Context(), "node1"))
	s.allStandBy("node1")
	v.lostNothing("start of the agent")
	if got, want := claims.senders(), s.macOf("node1"); !slices.Equal(got, []string{want}) {
		t.Errorf("%v claimed the address during the restart, want only %s", got, want)
	}

	s.must(s.Kill(t.Context(), "node1"))
	next := s.soleHolder("node1")
	v.recover()
	s.must(s.Start(t.Context(), "node1"))
	s.allStandBy("node1")
	s.staysAt(next, "after the old holder's return")
	s.doctorNames(next, "this node holds 1 of 1")
}

// TestAddressLeavesInGoodOrder expects no lost connection in all planned moves.
func TestAddressLeavesInGoodOrder(t *testing.T) {
	long(t)
	t.Parallel()
	dir := t.TempDir()
	down := filepath.Join(dir, "down")
	systemctl := "#!/bin/sh\n[ -e " + down + " ] && echo stopping && exit 1\necho running\n"
	if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(systemctl), 0o755); err != nil {
		t.Fatal(err)
	}
	s := holderLab(t, "order", lab.Options{
		Nodes: 4, Managers: 1, AgentEnv: []string{"PATH=" + dir + ":" + os.Getenv("PATH")},
	})
	// A node that leaves stops its replicas without a drain.
	s.ok("node1", "shoal svc update --constraint-add node.name!=node4 web")
	s.ok("node1", "shoal address create public %s %s", held4, held6)
	v := s.visit(heldPort4, heldPort6)
	for _, step := range []struct {
		node, what string
		do         func()
	}{
		{"node2", "drain", func() { s.ok("node1", "shoal node update --availability drain node2") }},
		{"node1", "constraint", func() { s.ok("node1", "shoal address update --constraint-add node.name!=node1 public") }},
		{"node3", "shutdown", func() {
			s.ok("node1", "shoal address update --constraint-rm node.name!=node1 public")
			s.must(os.WriteFile(down, nil, 0o600))
			s.endAgent("node3", time.Minute)
		}},
		{"node4", "leave", func() { s.ok("node4", "shoal leave") }},
	} {
		s.ok("node1", "shoal address move public %s", step.node)
		step.do()
		s.soleHolder(step.node)
		v.lostNothing(step.what)
	}
	s.ok("node1", "shoal address rm public")
	if left := slices.Concat(s.having(held4, "eth0"), s.having(held6, "eth0")); len(left) > 0 {
		t.Errorf("%v have a removed address", left)
	}
}

// TestAddressUnderFaults breaks the holder in each way that leaves its machine running.
func TestAddressUnderFaults(t *testing.T) {
	long(t)
	t.Parallel()
	s := holderLab(t, "faults", lab.Options{})
	s.ok("node1", "shoal address create public %s %s", held4, held6)
	v := s.visit(heldPort4, heldPort6)
	h := s.soleHolder()
	drop := func(match string) {
		s.outsideOK("nft 'add table bridge test; add chain bridge test c { type filter hook forward priority 0; }; "+
			"add rule bridge test c %s drop'", match)
	}
	mend := func() { s.outsideOK("nft delete table bridge test") }
	signal := func(sig syscall.Signal) {
		i := slices.IndexFunc(s.NodeList, func(n lab.Node) bool { return n.Name == h })
		s.must(syscall.Kill(s.NodeList[i].PID, sig))
	}
	for _, fault := range []struct {
		name       string
		begin, end func()
		letsGo     bool // before the fault ends
	}{
		{"no carrier", func() { s.outsideOK("ip link set %s down", h) }, func() { s.outsideOK("ip link set %s up", h) }, true},
		{"partition", func() { s.must(s.Partition([]string{h}, s.besides(h))) }, func() { s.must(s.Heal()) }, false},
		{"partition that ends while gossip is cut", func() {
			drop("meta l4proto { tcp, udp } th dport 7946")
			s.must(s.Partition([]string{h}, s.besides(h)))
		}, func() { s.must(s.Heal()); s.soleHolder(h); mend() }, false},
		{"no VXLAN", func() { drop("iifname " + h + " udp dport { 4789, 7947, 7948 }") }, mend, true},
		{"stopped agent", func() { signal(syscall.SIGSTOP) }, func() { signal(syscall.SIGCONT) }, true},
	} {
		t.Log(fault.name)
		fault.begin()
		var next string
		s.eventually(time.Minute, func() error {
			having := s.having(held4, "eth0")
			others := slices.DeleteFunc(slices.Clone(having), func(n string) bool { return n == h })
			if len(others) != 1 || fault.letsGo && len(having) > 1 {
				return fmt.Errorf("%s at %s: %v have the address", fault.name, h, having)
			}
			next = others[0]
			return nil
		})
		v.recover()
		fault.end()
		s.allStandBy(next)
		s.staysAt(next, fault.name)
		h = next
		v.recover()
	}

	s.ok(h, "ip addr del %s/32 dev eth0", held4)
	s.ok(h, "ip addr del %s/128 dev eth0", held6)
	s.soleHolder()
	v.recover()
}

// TestAddressOfAForeignMachine expects that nodes wait until the machine has given the address up.
func TestAddressOfAForeignMachine(t *testing.T) {
	long(t)
	t.Parallel()
	s := holderLab(t, "foreign", lab.Options{Nodes: 2})
	mac := strings.Fields(s.outsideOK("ip -br link show br0"))[2]
	for _, addr := range []string{held4, held6} {
		s.outsideOK("ip addr add %s dev br0 $(case %[1]s in *:*) echo nodad; esac)", addr)
		s.fails("node1", mac, "shoal address create public %s %s", held4, held6)
		s.doctorNames("node2", "the machine with MAC address "+mac)
		if got := slices.Concat(s.having(held4, "eth0"), s.having(held6, "eth0")); len(got) > 0 {
			t.Fatalf("%v took the address of another machine", got)
		}
		s.outsideOK("ip addr flush dev br0 to %s", addr)
		h := s.soleHolder()
		s.outsideOK("ip addr add %s dev br0 $(case %[1]s in *:*) echo nodad; esac)", addr)
		s.doctorNames(h, "the machine with MAC address "+mac)
		s.outsideOK("ip addr flush dev br0 to %s", addr)
		s.ok("node1", "shoal address rm public")
	}
}

// TestAddressFollowsReplicas expects the address at the only replica: first to save a hop, then for mode=local.
func TestAddressFollowsReplicas(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "follows", lab.Options{IP: lab.Dual})
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal address create public %s %s", held4, held6)
	first := s.soleHolder()
	others := s.besides(first)
	s.whoami("web", 1, "--network app --publish 8080:80 --constraint node.name=="+others[0])
	v := s.visit(heldPort4)
	s.soleHolder(first, others[1])
	s.whoami("near", 1, "--network app --publish published=8081,target=80,mode=local --constraint node.name=="+others[1])
	s.soleHolder(first, others[0])
	v.lostNothing("moves to a replica")
	s.visit(held4 + ":8081")
	s.fails("node1", "mode=local", "shoal address move public %s", first)
}

// TestAddressByCommand has a program route the address to its node, as a cloud would.
func TestAddressByCommand(t *testing.T) {
	long(t)
	t.Parallel()
	const addr = "198.51.100.7"
	dir := t.TempDir()
	program := filepath.Join(dir, "move")
	script := fmt.Sprintf(`#!/bin/sh
[ "$1 $2 $SHOAL_ADDRESS_IPV4" = "public %[1]s %[1]s" ] || exit 2
[ ! -e %[2]s/$SHOAL_NODE_NAME ] || { echo quota exceeded; exit 1; }
nsenter --net=/run/netns/shoal-%[3]s-underlay ip route replace $2 via 172.30.0.${SHOAL_NODE_NAME#node}
`, addr, dir, labName("command"))
	if err := os.WriteFile(program, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	s := holderLab(t, "command", lab.Options{AgentArgs: []string{"--address-command", program}})
	s.ok("node1", "shoal address create --announce command public %s", addr)
	v := s.visit(addr + ":8080")
	s.ok("node1", "shoal address move public node2")
	s.ok("node1", "shoal address move public node3")
	s.restartAgent("node3")
	s.allStandBy("node3")
	v.lostNothing("moves and a restart")

	s.must(os.WriteFile(filepath.Join(dir, "node2"), nil, 0o600))
	s.fails("node1", "quota exceeded", "shoal address move public node2")
	s.doctorNames("node2", "quota exceeded")
	v.lostNothing("a failed command")
	s.must(s.Kill(t.Context(), "node3"))
	v.recover()
	if got := s.outsideOK("ip route show %s", addr); !strings.Contains(got, "via 172.30.0.1 ") {
		t.Errorf("the route after the holder's death: %s", got)
	}
}

// TestAddressKeepsConnectionsOfAFormerHolder restarts the agents after a move, and then moves them into the mesh.
func TestAddressKeepsConnectionsOfAFormerHolder(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "former", lab.Options{Nodes: 3, Managers: 1})
	s.ok("node1", "shoal svc create --name web --mode global --publish 9000:9000 -- %s/whoami", bin)
	s.ok("node1", "shoal address create public %s", held4)
	s.ok("node1", "shoal address move public node2")
	conn, err := nl.Dial(t.Context(), s.underlayNetns(), "tcp", netip.MustParseAddrPort(held4+":9000"))
	s.must(err)
	defer conn.Close()
	in := bufio.NewReader(conn)
	talk := func(step string) {
		t.Helper()
		for range 20 {
			s.must(conn.SetDeadline(time.Now().Add(slow(20 * time.Second))))
			_, _ = fmt.Fprintln(conn, step) // the read fails, too
			if _, err := in.ReadString('\n'); err != nil {
				t.Fatalf("after %s: %v", step, err)
			}
		}
	}
	talk("the start")
	s.ok("node1", "shoal address move public node3")
	talk("the move")
	for _, node := range []string{"node2", "node3"} {
		s.must(s.KillAgent(node))
		s.startAgent(node)
		talk("a restart of " + node)
		s.allStandBy("node1")
		talk("the return of " + node)
	}
	s.ok("node1", "shoal cluster update --mesh")
	s.allStandBy("node1")
	talk("the move into the mesh")
}

// TestAddressAtASlowProviderThatTranslates has a provider that needs longer than the default time for a move, and that
// translates the address to the node's own.
func TestAddressAtASlowProviderThatTranslates(t *testing.T) {
	long(t)
	t.Parallel()
	const addr = "198.51.100.7"
	dir := t.TempDir()
	program := filepath.Join(dir, "move")
	script := fmt.Sprintf(`#!/bin/sh -e
own=172.30.0.${SHOAL_NODE_NAME#node}
echo SHOAL_LOCAL_ADDRESS=$own
[ ! -e %s/slow ] || sleep 23
nsenter --net=/run/netns/shoal-%s-underlay nft "table ip cloud; delete table ip cloud;
  table ip cloud { chain c { type nat hook output priority -100; ip daddr $2 dnat to $own; }; }"
`, dir, labName("cloud"))
	if err := os.WriteFile(program, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	s := own(t, "cloud", lab.Options{Nodes: 2, Managers: 1, AgentArgs: []string{"--address-command", program}})
	s.outsideOK("ip route add %s dev br0", addr)
	s.ok("node1", "shoal address create --announce command --command-timeout 1m public %s", addr)
	s.ok("node1", "shoal address move public node1")
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --publish public:9090:80 --route http://*:80,address=public --egress public")
	v := s.visit(addr+":9090", addr+":80")
	s.serveWhoami(s.underlayNetns(), "-http", ":8000", "-udp", "", "-tcp", "")
	leaves := func(from string) { s.sees(casting{s}.netns(office{s}.only("web").Name), "172.30.0.254:8000", from) }
	leaves("172.30.0.1")
	s.must(os.WriteFile(filepath.Join(dir, "slow"), nil, 0o600))
	s.ok("node1", "shoal address move public node2")
	s.restartAgent("node2")
	s.allStandBy("node1")
	v.lostNothing("a slow move, and a restart")
	leaves("172.30.0.2")
	s.isRefused(s.underlayNetns(), "172.30.0.1:9090")
}

// TestAddressesAtOnePrivateAddress has a provider like AWS, which translates only one address to each node.
func TestAddressesAtOnePrivateAddress(t *testing.T) {
	long(t)
	t.Parallel()
	dir := t.TempDir()
	program := filepath.Join(dir, "move")
	script := fmt.Sprintf(`#!/bin/sh -e
echo SHOAL_LOCAL_ADDRESS=172.30.0.${SHOAL_NODE_NAME#node}
cd %s; flock move sh -c "grep -lx $1 node? | xargs rm -f; echo $1 > $SHOAL_NODE_NAME"
`, dir)
	if err := os.WriteFile(program, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	s := own(t, "oneip", lab.Options{Nodes: 2, Managers: 1, AgentArgs: []string{"--address-command", program}})
	// arrive waits until the provider sends these addresses to the nodes, in any order.
	arrive := func(want ...string) {
		t.Helper()
		s.eventually(slow(30*time.Second), func() error {
			one, _ := os.ReadFile(filepath.Join(dir, "node1"))
			two, _ := os.ReadFile(filepath.Join(dir, "node2"))
			if got := slices.Sorted(strings.FieldsSeq(string(one) + string(two))); !slices.Equal(got, want) {
				return fmt.Errorf("the provider has %v, want %v", got, want)
			}
			return nil
		})
	}
	s.ok("node1", "shoal address create --announce command public 198.51.100.7")
	s.ok("node1", "shoal address create --announce command second 198.51.100.8")
	arrive("public", "second")
	s.ok("node1", "shoal node update --availability drain node2")
	s.doctorNames("node1", "so only one of them may work")
	s.ok("node1", "shoal node update --availability active node2")
	arrive("public", "second")
	s.doctorOmits("node1", "so only one of them may work")
	for _, node := range []string{"node1", "node2"} { // the other one makes room
		s.ok("node1", "shoal address move public %s", node)
		arrive("public", "second")
	}
}
