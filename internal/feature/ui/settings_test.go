package ui

import (
	"slices"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

func TestSpecificationHasNoSecretValues(t *testing.T) {
	f, s, b := serve(t)
	web := service("web", 1, 1)
	web.Spec.Task.Env = []string{"PASSWORD=hidden=too"}
	web.Spec.Task.Container = &shoalv1.Container{Image: "web", RegistryAuth: "hidden", Mounts: []*shoalv1.Mount{
		{Type: "volume", Source: "data", Target: "/data", DriverOpts: map[string]string{"o": "password=hidden"}},
	}}
	f.do(func() { f.services = []*shoalv1.Service{web} })
	b.signIn(`{"code":"` + s.Code() + `"}`)
	got := b.want(200, `["PASSWORD"]`, "GET", "/api/services/web", "")
	if strings.Contains(got, "hidden") || !strings.Contains(got, "volume data at /data") {
		t.Errorf("the specification is %s", got)
	}
}

func TestSettingsListStableAddresses(t *testing.T) {
	svc := &shoalv1.Service{Stable: true, SlotAddrs: []*shoalv1.SlotAddrs{
		{Addrs: []string{"10.8.0.9"}}, {Slot: 2, Addrs: []string{"10.9.0.4", "fd00:9::4"}},
	}}
	if got, want := filled(slotTexts(svc)...), []string{"10.8.0.9", "slot 2: 10.9.0.4, fd00:9::4"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := filled(slotTexts(&shoalv1.Service{})...); len(got) > 0 {
		t.Errorf("a service without stable addresses has %q", got)
	}
}
