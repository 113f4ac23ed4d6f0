package spec

import "testing"

func TestNetAdmin(t *testing.T) {
	for _, c := range []struct {
		c    Container
		want bool
	}{
		{Container{}, false},
		{Container{CapAdd: []string{"SYS_ADMIN", "NET_RAW"}}, false},
		{Container{CapAdd: []string{"net_admin"}}, true},
		{Container{CapAdd: []string{"CAP_NET_ADMIN"}, CapDrop: []string{"ALL"}}, true},
		{Container{CapAdd: []string{"all"}}, true},
		{Container{CapAdd: []string{"ALL"}, CapDrop: []string{"cap_net_admin"}}, false},
		{Container{Privileged: true, CapDrop: []string{"NET_ADMIN"}}, true},
	} {
		if got := (TaskSpec{Container: c.c}).NetAdmin(); got != c.want {
			t.Errorf("%+v: %t", c.c, got)
		}
	}
}

func TestDisablesIPv6(t *testing.T) {
	for _, c := range []struct {
		set            map[string]string
		eth0, eth1, lo bool
	}{
		{nil, false, false, false},
		{map[string]string{"all": "1"}, true, true, true},
		{map[string]string{"all": "0", "default": "1"}, false, false, false},
		{map[string]string{"default": "1"}, true, true, false},
		{map[string]string{"all": "1", "eth1": "0"}, true, false, true},
		{map[string]string{"eth0": "1"}, true, false, false},
	} {
		ct := Container{Sysctls: map[string]string{}}
		for conf, value := range c.set {
			ct.Sysctls["net.ipv6.conf."+conf+".disable_ipv6"] = value
		}
		if got := [3]bool{ct.DisablesIPv6("eth0"), ct.DisablesIPv6("eth1"), ct.DisablesIPv6("lo")}; got != [3]bool{c.eth0, c.eth1, c.lo} {
			t.Errorf("%v: %v", c.set, got)
		}
	}
}
