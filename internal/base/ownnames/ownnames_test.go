package ownnames

import (
	"strings"
	"testing"
)

func TestNear(t *testing.T) {
	for own, c := range map[string]struct{ near, far string }{
		"allow-from": {"allow_from Allow-From allowfrom alow-from allow-form allowed-from allows-from", "allow-origin allow-to from"},
		"allow-to":   {"allow_to ALLOWTO allow-too alow-to", "allow-all allow-tcp allow-from"},
		"routes":     {"route Routes rutes rotues routess", "router routers roles route-class"},
		"shoal":      {"shaol shoals Shoal", "shell goal"},
		"lb":         {"LB", "db l"},
	} {
		for want, names := range map[bool]string{true: c.near, false: c.far} {
			for name := range strings.FieldsSeq(names) {
				if Near(name, own) != want {
					t.Errorf("%s near %s: want %v", name, own, want)
				}
			}
		}
	}
}

func TestLabel(t *testing.T) {
	for _, c := range []struct {
		on    Holder
		names string
		want  string
	}{
		{DockerService, "net.shoal.routes net.shoal.api net.shoal.stack net.shop.routes traefik.http.routers.a shoal.team x-route", "none"},
		{Task, "net.shoal.api net.shoal.stack", "none"},
		{Other, "net.shoal.stack", "none"},
		{Service, "net.shoal.routes", "error"},
		{Task, "net.shoal.routes", "error"},
		{Other, "net.shoal.api net.shoal.routes net.shoal.policy", "error"},
		{DockerService, "net.shoal.route NET.SHOAL.ROUTES net.shaol.routes shoal.routes com.shoal.routes net.shoal.routes.web " +
			"net_shoal_api net.shoal.API net.shoal.allow-from net.shoal.allow_to net.shoal.egress net.shoal.single_writer x-allow-from", "error"},
		{DockerService, "net.shoal.app net.shoal.team", "warning"},
	} {
		for name := range strings.FieldsSeq(c.names) {
			got := "none"
			if warning, err := Label(name, c.on); err != nil {
				got = "error"
			} else if warning != "" {
				got = "warning"
			}
			if got != c.want {
				t.Errorf("%s on holder %d: %s, want %s", name, c.on, got, c.want)
			}
		}
	}
}

func TestLabelsSkipsOldOnes(t *testing.T) {
	wrong := map[string]string{"net.shoal.route": "a"}
	if _, err := Labels(wrong, wrong, Service); err != nil {
		t.Errorf("a label that was there: %v", err)
	}
	if _, err := Labels(wrong, map[string]string{"net.shoal.route": "b"}, Service); err == nil {
		t.Error("a new value of a wrong label is accepted")
	}
}
