package labcmd

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

func TestSiteSettings(t *testing.T) {
	const uplink = "mtu=1492,udp=off,icmp=off,delay=50ms,jitter=10ms,loss=1.5%"
	var got lab.Site
	err := setSite(&got, "name=home,nodes=2+node3,nat=random,range=10.9.0.0/24,"+uplink)
	want := lab.Site{Name: "home", Nodes: []string{"node2", "node3"}, NAT: lab.NATRandom, Range: netip.MustParsePrefix("10.9.0.0/24"),
		MTU: 1492, NoUDP: true, NoICMP: true, Delay: 50 * time.Millisecond, Jitter: 10 * time.Millisecond, Loss: 1.5}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v; want %+v", got, err, want)
	}
	if text := uplinkText(got, 1500); text != uplink {
		t.Errorf("the list shows %s", text)
	}
	for settings, want := range map[string]string{
		"nodes=2,3": `unknown site setting "3"`, "": "unknown site setting", "delay=50": "like delay=50ms", "udp": "like udp=off",
	} {
		if err := setSite(&got, settings); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", settings, err, want)
		}
	}
}
