package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

const (
	netAdmin = "--cap-add NET_ADMIN"
	internet = "http://172.30.0.254:8099/" // answers with its client's address
)

// sh runs a script in a task, which must succeed.
func (s site) sh(task, script string, args ...any) string {
	s.Helper()
	r := s.on("node1", "shoal", "exec", task, "bash", "-ec", fmt.Sprintf(script, args...))
	if r.code != 0 {
		s.Fatalf("in %s: %s: exit status %d\n%s%s", task, script, r.code, r.out, r.err)
	}
	return strings.TrimSpace(r.out)
}

// gets waits until a task's request is answered with a text.
func (s site) gets(task, url, want string) {
	s.Helper()
	s.eventually(60*time.Second, func() error {
		if r := s.on("node1", "shoal", "exec", task, "curl", "-sS", "-m", "3", url); r.code != 0 || !strings.Contains(r.out, want) {
			return fmt.Errorf("%s asks %s: %q, %q, want %q", task, url, r.out, r.err, want)
		}
		return nil
	})
}

func (s site) getsNothing(task, url string) {
	s.Helper()
	if r := s.on("node1", "shoal", "exec", task, "curl", "-s", "-m", "1", url); r.code == 0 {
		s.Errorf("%s reaches %s: %s", task, url, r.out)
	}
}

// netState is all that a task can set in its namespace, without what the kernel changes in its own time.
func (s site) netState(task string) string {
	s.Helper()
	return s.sh(task, `ip -o link | cut -d' ' -f2,4-5,16-; ip -br -4 addr; ip -4 route show table all | sed "s/ linkdown//"; ip rule; ip neigh show nud permanent
		tc qdisc; nft -s list ruleset 2>/dev/null`)
}

// repairsRan returns when the agent of node1 has repaired a task whose namespace is Shoal's. It has
// looked at all others by then.
func (s site) repairsRan() {
	s.Helper()
	ns := "/proc/" + fmt.Sprint(s.task("plain").Status.PID) + "/ns/net"
	s.ok("node1", "nsenter --net=%s sh -c 'ip route del default && ip addr add 192.0.2.9/32 dev lo'", ns)
	s.eventually(20*time.Second, func() error {
		if out := s.ok("node1", "nsenter --net=%s sh -c 'ip route; ip addr'", ns); !strings.Contains(out, "default") || strings.Contains(out, "192.0.2.9") {
			return fmt.Errorf("a task without NET_ADMIN isn't repaired:\n%s", out)
		}
		return nil
	})
}

// stays checks that no agent changes the namespaces of tasks. With restart, node1 gets a new agent first.
func (s site) stays(restart bool, tasks ...string) {
	s.Helper()
	before := map[string]string{}
	for _, task := range tasks {
		before[task] = s.netState(task)
	}
	if restart {
		if err := s.KillAgent("node1"); err != nil {
			s.Fatal(err)
		}
		if err := s.Start(s.Context(), "node1"); err != nil {
			s.Fatal(err)
		}
		s.gets("plain", "http://web/", "host")
	}
	s.repairsRan()
	for _, task := range tasks {
		if now := s.netState(task); now != before[task] {
			s.Errorf("the network of %s was\n%s\nand is\n%s", task, before[task], now)
		}
	}
}

// healthy checks that doctor has nothing to say against a task.
func (s site) healthy(task string) {
	s.Helper()
	for line := range strings.Lines(s.on("node1", "shoal", "doctor").out) {
		if strings.Contains(line, "task "+task) && !strings.HasPrefix(line, "ok") || strings.Contains(line, "task-"+task) {
			s.Errorf("doctor: %s", line)
		}
	}
}

// beyond runs a server outside of the nodes until the test ends.
func (s site) beyond(args ...string) {
	s.Helper()
	cmd := exec.Command("ip", append([]string{"netns", "exec", "shoal-" + s.Name + "-underlay"}, args...)...)
	if err := cmd.Start(); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = cmd.Process.Signal(os.Interrupt); _ = cmd.Wait() })
}

// testOwnNetwork: a task that may change its network namespace owns it.
func testOwnNetwork(t *testing.T, s site) {
	forOwnNetworks(t, s)
	s.subtest("damage", site.damaged)
	s.subtest("replica", site.ownReplica)
	s.subtest("isolation", site.privilegedIsIsolated)
	s.subtest("no IPv6", site.withoutIPv6)
}

// TestOwnNetworkPrograms runs real programs that change their network namespace.
func TestOwnNetworkPrograms(t *testing.T) {
	long(t)
	t.Parallel()
	s := forOwnNetworks(t, own(t, "onp", lab.Options{Nodes: 2, Managers: 1, Containers: true}))
	s.subtest("openvpn", site.openVPN)
	s.subtest("wireguard", site.wireGuard)
	s.subtest("docker", site.dockerInside)
	s.subtest("redirect", site.redirected)
}

func forOwnNetworks(t *testing.T, s site) site {
	needContainers(t, "openvpn", "wireguard-go", "wg-quick", "iptables-nft", "iptables-legacy", "dockerd")
	s.ok("node1", "shoal image load -i %s", debian(t).archive(t, "debian:1"))
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal net create other")
	s.whoami("web", 2, "--network app")
	s.ok("node1", "shoal run -d --name plain --network app -- sleep 10000")
	s.ok("node1", "shoal run -d --name far --node node2 --network app -- sleep 10000")
	t.Cleanup(s.outside("8099"))
	return s
}

func (s site) subtest(name string, run func(site)) {
	s.T.Run(name, func(t *testing.T) { run(site{t, s.Lab}) })
}

// debianTask runs a container with this machine's programs on node1, until the test ends.
func (s site) debianTask(name, flags, command string) {
	s.Helper()
	s.ok("node1", "shoal run -d --stop-timeout 0 --name %s %s %s debian:1 %s", name, flags, withUsr, command)
	s.Cleanup(func() {
		if s.Failed() {
			r := s.on("node1", "shoal", "logs", "--tail", "20", name)
			s.Logf("output of %s:\n%s%s", name, r.out, r.err)
		}
		s.on("node1", "shoal", "rm", "-f", name)
	})
}

func (s site) vip(service string) string {
	return s.ok("node1", "shoal svc ls --filter name=%s --format {{.VirtualIP}}", service)
}

// openVPN replaces the default route as the task starts, behind a kill switch, for a second task.
func (s site) openVPN() {
	dir := s.TempDir()
	s.ok("node1", "openvpn --genkey secret %s/key", dir)
	const both = "--dev tun --cipher AES-256-CBC --secret"
	s.beyond(words(fmt.Sprintf("openvpn %s %s/key --local 172.30.0.254 --ifconfig 10.200.0.1 10.200.0.2", both, dir))...)
	if _, err := s.client("ip", "addr", "add", "198.51.100.1/32", "dev", "lo"); err != nil {
		s.Fatal(err)
	}
	s.beyond(bin+"/whoami", "-http", "198.51.100.1:80", "-tcp", "", "-udp", "")
	script := `iptables-nft -P OUTPUT DROP; iptables-nft -P INPUT DROP
		iptables-nft -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT; iptables-nft -A INPUT -i lo -j ACCEPT
		for to in "-o lo" "-o tun0" "-d 172.30.0.254 -p udp --dport 1194"; do iptables-nft -A OUTPUT $to -j ACCEPT; done
		for neighbours in $(ip route show scope link | cut -d" " -f1); do iptables-nft -A OUTPUT -d $neighbours -j ACCEPT; done
		exec openvpn ` + both + ` /vpn/key --remote 172.30.0.254 --ifconfig 10.200.0.2 10.200.0.1 --redirect-gateway --keepalive 1 60`
	s.debianTask("vpn", "--network app "+netAdmin+" --device /dev/net/tun -v "+dir+":/vpn", "bash -ec '"+script+"'")
	s.debianTask("behind", "--network container:vpn", "sleep 10000")
	works := func() {
		s.gets("behind", "http://198.51.100.1/", `"client":"10.200.0.2`)
		s.gets("behind", "http://web/", "host")
		s.getsNothing("behind", internet)
	}
	works()
	s.stays(true, "vpn")
	works()
	s.healthy("vpn")
	for to, want := range map[string]string{"198.51.100.1:80": "by its own device tun0", "web:80": "reaches all 2 replicas", "172.30.0.254:8099": "a rule in the namespace of task vpn drops"} {
		if r := s.on("node1", "shoal", "trace", "behind", to); !strings.Contains(r.out, want) || (r.code != 0) != strings.Contains(want, "drops") {
			s.Errorf("trace to %s: exit status %d, want %q:\n%s%s", to, r.code, want, r.out, r.err)
		}
	}

	// Networks still come and go, and the tunnel keeps the default route.
	s.ok("node1", "shoal net connect other vpn")
	if out := s.sh("vpn", "ip route"); !strings.Contains(out, "dev eth1") {
		s.Errorf("no routes of the second network:\n%s", out)
	}
	works()
	s.ok("node1", "shoal net disconnect other vpn")
	works()
}

// wireGuard has wg-quick make its routing rules and its own nftables table.
func (s site) wireGuard() {
	dir, dev := s.TempDir(), "wg"+s.Name
	keys := strings.Fields(s.ok("node1", "sh -c 'for i in 1 2; do k=$(wg genkey); echo $k; echo $k | wg pubkey; done'"))
	for name, text := range map[string]string{
		"server.conf": fmt.Sprintf("[Interface]\nPrivateKey=%s\nListenPort=51999\n[Peer]\nPublicKey=%s\nAllowedIPs=10.201.0.2/32\n", keys[0], keys[3]),
		"wg0.conf":    fmt.Sprintf("[Interface]\nPrivateKey=%s\nAddress=10.201.0.2/32\n[Peer]\nPublicKey=%s\nAllowedIPs=0.0.0.0/0\nEndpoint=172.30.0.254:51999\n", keys[2], keys[1]),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			s.Fatal(err)
		}
	}
	s.beyond("env", "WG_I_PREFER_BUGGY_USERSPACE_TO_POLISHED_KMOD=1", "wireguard-go", "-f", dev)
	s.eventually(20*time.Second, func() error {
		_, err := s.client("sh", "-ec", fmt.Sprintf("wg setconf %s %s/server.conf; ip link set %[1]s up; ip route replace 10.201.0.2 dev %[1]s", dev, dir))
		return err
	})
	s.debianTask("wg", "--network app --privileged -v "+dir+":/vpn", "sleep 10000")
	s.sh("wg", `{ wg-quick up /vpn/wg0.conf
		iptables-legacy -I OUTPUT ! -o wg0 -m mark ! --mark $(wg show wg0 fwmark) -m addrtype ! --dst-type LOCAL -j REJECT
		tc qdisc add dev eth0 root tbf rate 100mbit burst 128k latency 50ms; } >/tmp/log 2>&1 || { cat /tmp/log; false; }`)
	s.gets("wg", internet, "10.201.0.2")
	s.stays(false, "wg")
	s.gets("wg", internet, "10.201.0.2")
	s.healthy("wg")
	s.getsNothing("wg", "http://web/") // by the kill switch
	if r := s.on("node1", "shoal", "trace", "wg", "web:80"); r.code != 1 || !strings.Contains(r.out, "a rule in the namespace of task wg rejects TCP 80") {
		s.Errorf("trace: exit status %d:\n%s", r.code, r.out)
	}
}

// dockerInside: a container of a dockerd in a task gets out, reaches services by name, and is reached.
func (s site) dockerInside() {
	busybox, _ := exec.LookPath("busybox")
	dir := filepath.Dir(pack(s.T, "amd64", busybox, "inner:1", map[string]any{}))
	// As the image docker:dind does, it leaves the root of its control groups to dockerd.
	script := `mkdir /etc/alternatives; ln -s /usr/sbin/iptables-nft /etc/alternatives/iptables; ln -s /usr/sbin/ip6tables-nft /etc/alternatives/ip6tables
		if cd /sys/fs/cgroup && [ -e cgroup.controllers ]; then mkdir init; echo $$ >init/cgroup.procs
			for c in $(cat cgroup.controllers); do echo +$c >cgroup.subtree_control || true; done; fi
		exec dockerd --storage-driver vfs`
	s.debianTask("dind", "--network app --privileged -v "+dir+":/images", "bash -ec '"+script+"'")
	s.eventually(time.Minute, func() error {
		if r := s.on("node1", "shoal", "exec", "dind", "docker", "load", "-i", "/images/image.tar"); r.code != 0 {
			return fmt.Errorf("dockerd doesn't answer: %s", r.err)
		}
		return nil
	})
	s.sh("dind", `docker network create inner; docker run -d --name box --network inner -p 8000:80 inner:1 sh -c 'echo inside >/tmp/index.html; exec busybox httpd -f -h /tmp'`)
	s.repairsRan()
	// dockerd passes on only names with a dot.
	for url, want := range map[string]string{internet: "172.30.0.1", "http://web.app/": "host"} {
		if got := s.sh("dind", "docker exec box busybox wget -qO- %s", url); !strings.Contains(got, want) {
			s.Errorf("the inner container asks %s: %q, want %q", url, got, want)
		}
	}
	s.gets("plain", "http://dind:8000/", "inside")
	s.gets("far", "http://dind:8000/", "inside")
	s.healthy("dind")
	s.sh("dind", "docker rm -f box")
}

// redirected: a task that only joins a namespace to set rules, and ends, hands it over for good.
func (s site) redirected() {
	s.debianTask("app", "--network app -v "+testdata(s.T, "original.py")+":/original.py", "python3 /original.py")
	s.gets("app", "http://web/", "host")
	s.ok("node1", "shoal run --rm --network container:app %s %s debian:1 iptables-nft -t nat -A OUTPUT -p tcp --dport 80 -j REDIRECT --to-ports 15001", netAdmin, withUsr)
	s.debianTask("look", "--network container:app "+netAdmin, "sleep 10000")
	before := s.netState("look")
	s.ok("node1", "shoal rm -f look")
	s.gets("app", "http://web/", s.vip("web"))
	s.stays(true)
	s.gets("app", "http://web/", s.vip("web"))
	s.debianTask("look", "--network container:app "+netAdmin, "sleep 10000")
	if now := s.netState("look"); now != before {
		s.Errorf("the network was\n%s\nand is\n%s", before, now)
	}
	s.ok("node1", "shoal rm -f look")

	// A new run has a new namespace, which is set up again.
	s.ok("node1", "shoal restart -t 0 app")
	s.gets("app", "http://web/", "host")
}

// damaged: what a task breaks stays broken, and doctor and trace name it.
func (s site) damaged() {
	cases := []struct{ name, script, trace, want string }{
		{"down", "ip link set eth0 down", "plain T:80", "device eth0 of task down is down"},
		{"deleted", "ip link del eth0", "plain T:80", "the device of task deleted on network app was deleted"},
		{"flushed", "ip addr flush dev eth0", "plain T:80", "task flushed no longer has its address"},
		{"mac", "ip link set eth0 address 02:00:00:00:00:01", "plain T:80", "has the MAC 02:00:00:00:00:01"},
		{"noroute", "ip route del default", "T 172.30.0.254:8099", "task noroute has no route to"},
		{"nonames", "nft flush ruleset", "T web:80", "task nonames has removed the nftables table shoal"},
		{"mute", "iptables-legacy -A OUTPUT -o eth0 -j DROP", "node2 node1:8107", "a rule in the namespace of task mute drops the answers from TCP 80"},
		{"closed", "iptables-nft -A INPUT -i eth0 -m conntrack --ctstate NEW -j DROP", "node2 node1:8108", "a rule in the namespace of task closed drops TCP 80"},
		{"routed", "ip route replace default via " + s.task("plain").Attachments[0].Addrs[0], "T 172.30.0.254:8099", "another task can't be one"},
		{"tunnel", "ip link add tun0 up type bridge; ip route replace default dev tun0", "node2 node1:8110", "by tun0, and not back by eth0"},
	}
	var tasks []string
	for i, c := range cases {
		s.debianTask(c.name, fmt.Sprintf("--network app %s -p %d:80 -v %s:/tools", netAdmin, 8101+i, bin), "/tools/whoami")
		s.gets("far", "http://"+c.name+"/", "host")
		s.sh(c.name, "%s", c.script)
		tasks = append(tasks, c.name)
	}
	s.stays(false, tasks...)
	s.stays(true, tasks...)
	s.getsNothing("routed", internet) // rather than beside the gateway
	doctor := s.on("node1", "shoal", "doctor")
	for _, c := range cases {
		if doctor.code == 0 || !strings.Contains(doctor.out, c.want) {
			s.Errorf("%s: doctor ends with %d, want %q:\n%s", c.script, doctor.code, c.want, doctor.out)
		}
		r := s.on("node1", words("shoal trace "+strings.Replace(c.trace, "T", c.name, 1))...)
		if r.code != 1 || !strings.Contains(r.out, c.want) || !strings.Contains(r.out, "Shoal repairs nothing there") {
			s.Errorf("%s: trace ends with %d, want %q:\n%s%s", c.script, r.code, c.want, r.out, r.err)
		}
	}
	if strings.Contains(doctor.out, "can't set up") {
		s.Errorf("the agent fails at what a task has changed:\n%s", doctor.out)
	}

	// A task can mend its network by itself, also in a bridge.
	addr := s.task("down").Attachments[0].Addrs[0]
	s.sh("down", `ip addr flush dev eth0; ip link add br0 up type bridge; ip link set eth0 master br0 up
		ip addr add %s/32 dev br0; ip route add default via 169.254.1.1 dev br0 onlink`, addr)
	s.gets("plain", "http://down/", "host")
	s.gets("far", "http://down/", "host")
	s.fair("its port", s.outsideLoad("-n", "2", "http://"+s.addrOf("node1")+":8101/"), 1)
	s.gets("down", "http://web/", "host")
	s.healthy("down")
	s.ok("node1", "shoal trace plain down:80")
	s.ok("node1", "shoal trace down web:80")
	// Or be restarted.
	s.ok("node1", "shoal restart -t 0 deleted")
	s.gets("far", "http://deleted/", "host")
}

// ownReplica: a replica that only forwards gets connections, and svc ps says when it has cut itself off.
func (s site) ownReplica() {
	script := "iptables-legacy -t nat -A PREROUTING -p tcp --dport 80 -j DNAT --to 172.30.0.254:8099; iptables-legacy -t nat -A POSTROUTING -o eth0 -j MASQUERADE; exec sleep 10000"
	s.ok("node1", "shoal svc create --name relay --constraint node.name==node1 --network app %s --sysctl net.ipv4.ip_forward=1 --stop-grace-period 1ms %s debian:1 sh -ec '%s'", netAdmin, withUsr, script)
	s.Cleanup(func() { s.on("node1", "shoal", "svc", "rm", "relay") })
	s.gets("plain", "http://relay/", "172.30.0.1")
	s.gets("far", "http://relay/", "172.30.0.1")
	s.sh(s.running("relay")[0].Name, "ip link set eth0 down")
	s.eventually(time.Minute, func() error {
		for _, c := range [][2]string{{"node1", "shoal svc ps relay"}, {"node2", "shoal doctor"}} {
			if r := s.on(c[0], words(c[1])...); !strings.Contains(r.out, "device eth0 of task relay.1 is down") {
				return fmt.Errorf("%s on %s:\n%s", c[1], c[0], r.out)
			}
		}
		return nil
	})
}

// privilegedIsIsolated: a task removes all that Shoal has put into its namespace, and adds what it likes.
func (s site) privilegedIsIsolated() {
	s.ok("node1", "shoal net create --internal inner")
	s.ok("node1", "shoal net create --opt com.docker.network.bridge.enable_icc=false alone")
	s.whoami("apart", 2, "--network other")
	s.whoami("single", 1, "--network alone")
	s.whoami("guarded", 1, "--network app --allow-from web")
	s.Cleanup(func() { s.on("node1", "shoal", "svc", "rm", "apart", "single", "guarded") })
	const bare = `nft flush ruleset; ip route flush dev eth0; ip route add default via 169.254.1.1 dev eth0 onlink
		ip neigh replace 169.254.1.1 lladdr 02:53:68:ff:ff:fe dev eth0`
	addrOf := func(service string) string { return s.running(service)[0].Attachments[0].Addrs[0] }
	for _, network := range []string{"app", "inner", "alone"} {
		s.debianTask("root-"+network, "--privileged --network "+network, "sleep 10000")
		s.sh("root-"+network, bare)
	}
	s.gets("root-app", "http://"+s.vip("web")+"/", "host") // so the others could succeed
	s.gets("root-alone", internet, "172.30.0.1")
	s.getsNothing("root-inner", internet)
	s.getsNothing("root-alone", "http://"+addrOf("single")+"/")
	for _, to := range []string{s.vip("apart"), addrOf("apart"), s.vip("guarded"), addrOf("guarded"), s.addrOf("node2") + ":2377"} {
		if r := s.on("node1", "shoal", "exec", "root-app", "curl", "-s", "-m", "1", "-o", "/dev/null", "-w", "%{num_connects}", "http://"+to+"/"); r.out != "0" {
			s.Errorf("a privileged task connects to %s: %q %s", to, r.out, r.err)
		}
	}

	// With the address of a client that is allowed, and with each mark that Shoal uses. The answers would go
	// to that client, so the server's namespace tells what has arrived.
	server := fmt.Sprintf("nsenter --net=/proc/%d/ns/net", s.running("guarded")[0].Status.PID)
	arrived := func() string { return s.ok("node1", "%s nstat -asz UdpNoPorts", server) }
	before := arrived()
	s.sh("root-app", `ip addr add %[1]s/32 dev eth0
		for mark in 0 0x10000001 0x20000000 0x20000001 0x70000001 0x70000002 0x70000003 0x70000004; do for from in %[1]s %[2]s; do
			python3 -c "import socket; s = socket.socket(type=socket.SOCK_DGRAM); s.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, $mark)
s.bind(('$from', 0)); s.sendto(bytes(100), ('%[3]s', 9))"; done; done`, addrOf("web"), s.task("root-app").Attachments[0].Addrs[0], addrOf("guarded"))
	s.gets("root-app", internet, "172.30.0.1")
	if now := arrived(); now != before {
		s.Errorf("forged packets arrive: before\n%s\nnow\n%s", before, now)
	}
}

// withoutIPv6: a container can switch IPv6 off on a network that has it.
func (s site) withoutIPv6() {
	s.ok("node1", "shoal net create --subnet 10.75.0.0/24 --subnet fd75::/64 both")
	s.ok("node1", "shoal run -d --name asks --node node2 --network both -- sleep 10000")
	for i, c := range [][2]string{{"off", "all"}, {"eth", "eth0"}, {"loop", "lo"}} {
		port := fmt.Sprint(8075 + i)
		s.ok("node1", "shoal svc create --name %s --constraint node.name==node1 --network both -p %s:80 --sysctl net.ipv6.conf.%s.disable_ipv6=1 %s --mount type=bind,source=%s,target=/tools,ro debian:1 /tools/whoami",
			c[0], port, c[1], withUsr, bin)
		s.fromAfar(c[0], "both", port)
	}
	s.debianTask("lone", "--network both --sysctl net.ipv6.conf.all.disable_ipv6=1 -v "+bin+":/tools", "/tools/whoami")
	s.gets("asks", "http://lone/", "host")
	s.ok("node1", "shoal exec lone ping -c 1 -W 5 asks")
	s.repairsRan()
	for name, v6 := range map[string]bool{"off": false, "eth": false, "loop": true} {
		task := s.running(name)[0].Name
		for _, got := range []string{s.sh(task, "ip -6 addr show dev eth0"), s.sh(task, "grep fd75 /etc/hosts || true"),
			s.sh("asks", "dig +short AAAA %s", name), s.sh("asks", "dig +short AAAA tasks.%s", name)} {
			if strings.Contains(got, "fd75:") != v6 {
				s.Errorf("service %s: %q, want IPv6: %t", name, got, v6)
			}
		}
		s.healthy(name)
	}
	s.ok("node1", "shoal doctor")
	s.ok("node2", "shoal doctor")
}
