package rights

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// These tests try both sides of each limit: what is just allowed, and what is just too much.

func TestEdgesOfSpecs(t *testing.T) {
	const bind = `type: "bind" read_only: true source: `
	for _, c := range []struct {
		text, grants string
		allowed      bool
	}{
		{`ports {published: 80}`, "", true},
		{`ports {published: 1023}`, "", false},
		{`ports {published: 1024}`, "", true},
		{`ports {addr: "0.0.0.0"}`, "", true},
		{mount(bind + `"/srv"`), "bind=/srv:ro", true},
		{mount(bind + `"/srv" recursive: "writable"`), "bind=/srv:ro", false},
		{mount(bind + `"/srv/{{.Task.Slot}}"`), "bind=/srv:ro", false},
		{container(`api: "off"`), "", false}, // the spec mounts Docker's socket
		{`networks {network: "shop_net" aliases: "shop_api"}`, "", true},
		{`networks {network: "shop_net" aliases: "github.com"}`, "network=proxy", true},
		{`networks {network: "shop_net" aliases: "github.com"}`, "", false}, // shop_db has more rights
		{container(`image: "postgres:other" pull: "always"`), "", true},
		{container(`image: "postgres@sha256:` + strings.Repeat("a", 64) + `" pull: "always"`), "", true},
	} {
		err := scope(t, strings.Fields(c.grants)...).Check(
			&shoalv1.CreateServiceRequest{Spec: merged(t, &shoalv1.ServiceSpec{}, harmless, c.text)})
		if c.allowed && err != nil || !c.allowed && !refused(err) {
			t.Errorf("%s with the grants %q: %v, want it allowed: %t", c.text, c.grants, err, c.allowed)
		}
	}
}

func TestEdgesOfCalls(t *testing.T) {
	s := scope(t, "image=*")
	for _, request := range []proto.Message{
		&shoalv1.TopRequest{Args: []string{"-o", "environ"}},
		&shoalv1.ImageRemoveRequest{Image: "sha256:abc123"},
		&shoalv1.ImageRemoveRequest{Image: "abc123"},
		merged(t, &shoalv1.RecordEventRequest{}, `event {type: "node"}`),
	} {
		if err := s.CheckOnNode(request); !refused(err) {
			t.Errorf("%v isn't refused: %v", request, err)
		}
	}
	for subnet, allowed := range map[string]bool{"10.0.0.0/8": true, "10.0.0.0/7": false, "192.168.77.0/24": false} {
		if err := s.Check(&shoalv1.CreateNetworkRequest{Name: "shop_new", Subnets: []string{subnet}}); (err == nil) != allowed {
			t.Errorf("subnet %s: %v, want it allowed: %t", subnet, err, allowed)
		}
	}
	if err := s.Check(merged(t, &shoalv1.CreateBlobRequest{}, `blob {kind: "other" name: "shop_new"}`)); !refused(err) {
		t.Errorf("a blob of another kind isn't refused: %v", err)
	}
	if got := scope(t, "image=base/*", "port=22").Images().GetGranted(); !slices.Equal(got, []string{"base/*"}) {
		t.Errorf("the granted images are %q", got)
	}
}
