package ipvs

import (
	"fmt"
	"net/netip"
	"os/exec"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/vip"
	"github.com/shoalnet/shoal/vip/internal/kern"
	"github.com/shoalnet/shoal/vip/viptest"
)

// TestLostServiceIsNoticed: the next pass finds that a service is gone, although reading all takes too long for each.
func TestLostServiceIsNoticed(t *testing.T) {
	needIPVS(t)
	ns := nltest.Prefix(t, "lost") + "net"
	nltest.Add(t, ns)
	notices, err := nl.Listen("")
	if err != nil {
		t.Fatal(err)
	}
	defer notices.Close()
	const services = 101
	add := fmt.Sprintf("seq -f '-A -f %%g -s rr' %d | ip netns exec %s ipvsadm -R", services, ns)
	if out, err := exec.Command("sh", "-c", add).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", add, err, out)
	}
	d, readings := New(Config{Notices: notices}), 0
	d.reader.Read = func(_ vip.Network, _ kern.Scope, have *vip.Network) error {
		for i := range services {
			have.Servers = append(have.Servers, vip.Server{VIP: netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})})
		}
		if readings++; readings == 1 {
			time.Sleep(2 * time.Second) // so the next is due in 40 s
		}
		return nil
	}
	observe := func(want int) {
		t.Helper()
		_, err := d.Observe(t.Context(), vip.State{Networks: []vip.Network{{Namespace: ns}}})
		if err != nil || readings != want {
			t.Fatalf("all was read %d times, want %d: %v", readings, want, err)
		}
	}
	observe(1)
	observe(1)
	viptest.In(t, ns, "ipvsadm -D -f 7")
	observe(2)
}
