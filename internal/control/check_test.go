package control

import (
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// TestCheckChanges: each change is judged after those before it, and none is made.
func TestCheckChanges(t *testing.T) {
	t.Parallel()
	n := firstManager(t)
	service := func(name, network string, port uint32) *shoalv1.ServiceSpec {
		return &shoalv1.ServiceSpec{Name: name, Replicas: 1, Task: &shoalv1.TaskSpec{Command: []string{"x"}}, Networks: []*shoalv1.NetworkAttachment{{Network: network}},
			Ports: []*shoalv1.Port{{Published: port, Target: 80, Protocol: spec.TCP, Mode: spec.PortIngress}}}
	}
	eventually(t, "service", func() error {
		_, err := n.ctl.CreateService(testCtx(t), &shoalv1.CreateServiceRequest{Id: "oldoldoldold", Spec: service("old", "default", 8080)})
		return err
	})
	withSecret := service("db", "app1", 8081)
	withSecret.Task.Secrets = []*shoalv1.BlobRef{{Name: "pw1"}}
	steps := []struct {
		change *shoalv1.Change
		want   string
	}{
		{&shoalv1.Change{CreateService: service("new", "app1", 8080)}, "no such network: app1"},
		{&shoalv1.Change{CreateNetwork: &shoalv1.CreateNetworkRequest{Name: "app1", Subnets: []string{"10.99.0.0/24"}}}, ""},
		{&shoalv1.Change{CreateNetwork: &shoalv1.CreateNetworkRequest{Name: "two", Subnets: []string{"10.99.0.0/25"}}}, "overlaps 10.99.0.0/24 of network app1"},
		{&shoalv1.Change{CreateService: service("new", "app1", 8080)}, "port 8080/tcp is published by service old"},
		{&shoalv1.Change{RemoveService: "old"}, ""},
		{&shoalv1.Change{CreateService: service("old", "app1", 8080)}, ""},
		{&shoalv1.Change{CreateService: withSecret}, "no such secret: pw1"},
		{&shoalv1.Change{CreateBlob: &shoalv1.Blob{Kind: string(spec.KindSecret), Name: "pw1", Data: []byte("1")}}, ""},
		{&shoalv1.Change{ReplaceBlob: &shoalv1.Blob{Kind: string(spec.KindSecret), Name: "pw1", Data: []byte("2")}}, ""},
		{&shoalv1.Change{CreateService: withSecret}, ""},
		{&shoalv1.Change{UpdateService: service("db", "app1", 8080)}, "port 8080/tcp is published by service old"},
		{&shoalv1.Change{}, "is empty"},
	}
	req := &shoalv1.CheckChangesRequest{}
	for _, s := range steps {
		req.Changes = append(req.Changes, s.change)
	}
	resp, err := n.ctl.CheckChanges(testCtx(t), req)
	if err != nil || len(resp.Results) != len(steps) {
		t.Fatalf("%v: %v", err, resp)
	}
	for i, r := range resp.Results {
		if want := steps[i].want; (r.Code == 0) != (want == "") || !strings.Contains(r.Error, want) {
			t.Errorf("change %d: %v, want %q", i, r, want)
		}
	}
	services, err := n.ctl.ListServices(testCtx(t), &shoalv1.ListServicesRequest{})
	if err != nil || len(services.Services) != 1 || services.Services[0].Id != "oldoldoldold" {
		t.Errorf("services after the check: %v, %v", services, err)
	}
	if names, err := networkNames(n); err != nil || strings.Contains(strings.Join(names, " "), "app") {
		t.Errorf("networks after the check: %v, %v", names, err)
	}
}
