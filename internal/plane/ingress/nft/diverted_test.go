package nft

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
)

// A VPN's table may cover everything. The advised command must end the warning.
func TestRulesThatDivertPublishedPorts(t *testing.T) {
	needKernel(t)
	for _, c := range []struct{ name, flag, route, want string }{
		{"another subnet", "-4", "10.7.0.0/16", ""},
		{"everything", "-4", "default", "tasks don't reach the outside"},
	} {
		t.Run(c.name, func(t *testing.T) {
			ns := nltest.Prefix(t, "ingv")
			nltest.Add(t, ns)
			for _, line := range []string{
				"link add sho1 type veth peer name vpn0", "link set sho1 up", "link set vpn0 up", "address add 169.254.176.2/31 dev sho1",
				c.flag + " route add " + c.route + " dev vpn0 table 52", c.flag + " rule add pref 5270 lookup 52",
			} {
				run(t, "ip -n %s %s", ns, line)
			}
			d := New(Config{Instance: "ingv", HostNetns: ns})
			got, err := d.Blocked(t.Context())
			if err != nil || (got == nil) != (c.want == "") || !strings.Contains(texts(got), c.want) {
				t.Fatalf("got %v, %v; want %v", got, err, c.want)
			}
			for _, fault := range got {
				_, command, _ := strings.Cut(fault.Advice, " with '")
				command, _, _ = strings.Cut(command, "'")
				run(t, "ip netns exec %s %s", ns, command)
			}
			if got, err := d.Blocked(t.Context()); got != nil || err != nil {
				t.Errorf("after the advised command: %v, %v", got, err)
			}
		})
	}
}
