package ui

import (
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
