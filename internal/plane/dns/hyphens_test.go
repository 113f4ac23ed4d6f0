package dns

import (
	"strings"
	"testing"

	mdns "github.com/miekg/dns"
)

func TestReverseNamesAreHostNames(t *testing.T) {
	v := sample()
	v.Networks[0].Name, v.Services[0].Spec.Name = "hadoop_default", "hadoop_name"
	for i, e := range v.Endpoints {
		v.Endpoints[i].TaskName = strings.NewReplacer("Web", "hadoop_name", "c1", "a_b", "c2", "a-b").Replace(e.TaskName)
		v.Endpoints[i].Hostname = map[string]string{"t2aaaaaaaaaa": "hadoop-name-2-t2aaaaaaaaaa", "t3aaaaaaaaaa": e.Task}[e.Task]
		if v.Endpoints[i].Hostname == "" && e.Service != "s2" {
			v.Endpoints[i].Hostname = "host" + e.Task
		}
	}
	z := NewZone(v, ZoneOptions{})
	for addr, want := range map[string]string{
		"10.0.1.1":   "gateway.hadoop_default.shoal",
		"10.0.1.100": "hadoop-name.hadoop-default.shoal",
		"10.0.1.11":  "hadoop-name.1.t1aaaaaaaaaa.hadoop-default.shoal",
		"10.0.2.11":  "hadoop-name.1.t1aaaaaaaaaa.back.shoal",
		"10.0.1.12":  "hadoop_name.2.t2aaaaaaaaaa.hadoop_default.shoal", // nobody has chosen these host names
		"10.0.1.13":  "hadoop_name.3.t3aaaaaaaaaa.hadoop_default.shoal",
		"10.0.1.14":  "rr.1.t4aaaaaaaaaa.hadoop_default.shoal",
		"10.0.1.17":  "a_b.hadoop_default.shoal", // another task has the name with hyphens
		"10.0.1.18":  "a-b.hadoop-default.shoal",
	} {
		arpa, _ := mdns.ReverseAddr(addr)
		if got, _ := z.reverse(both, strings.TrimSuffix(arpa, ".")); got != want+"." {
			t.Errorf("%s has the name %s, want %s", addr, got, want)
		}
		for _, name := range []string{want, strings.ReplaceAll(want, "hadoop-", "hadoop_")} {
			if got := found(z, both, name); got != addr {
				t.Errorf("%s resolves to %q, want %s", name, got, addr)
			}
		}
	}
	for _, name := range []string{"hadoop-name", "hadoop-name.hadoop-default", "Hhadoop-name"} {
		if got := found(z, both, name); got != "" {
			t.Errorf("the external name %s resolves to %s", name, got)
		}
	}
	if got := found(z, &Asker{Networks: []string{"netC"}}, "hadoop-name.hadoop-default.shoal"); got != "" {
		t.Errorf("a task on another network gets %s", got)
	}
	if got := found(z.Update(sample(), ZoneOptions{}), both, "hadoop-name.back.shoal"); got != "" {
		t.Errorf("a service that is gone resolves to %s", got)
	}
}
