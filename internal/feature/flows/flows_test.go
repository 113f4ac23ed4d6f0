package flows

import (
	"reflect"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

func TestSum(t *testing.T) {
	task := func(id, service, node, addr, state string) *shoalv1.Task {
		return &shoalv1.Task{Id: id, Name: service + ".1." + id, Service: service + "-id", Node: node, Status: &shoalv1.TaskStatus{State: state},
			Attachments: []*shoalv1.Attachment{{Network: "n", Addrs: []string{addr}}}}
	}
	service := func(name, vip string) *shoalv1.Service {
		return &shoalv1.Service{Id: name + "-id", Spec: &shoalv1.ServiceSpec{Name: name}, Vips: []*shoalv1.VIPs{{Network: "n", Addrs: []string{vip}}}}
	}
	c := Cluster{
		Networks: []*shoalv1.Network{{Id: "n", Name: "app"}},
		Services: []*shoalv1.Service{service("web", "10.0.0.2"), service("db", "10.0.0.3")},
		Tasks:    []*shoalv1.Task{task("w1", "web", "one", "10.0.0.5", "running"), task("d0", "web", "two", "10.0.0.6", "failed"), task("d1", "db", "two", "10.0.0.6", "running")},
	}
	flow := func(src, server string, port uint32, connections, refused uint64) *shoalv1.Flow {
		return &shoalv1.Flow{Network: "n", Protocol: "tcp", Src: src, Server: server, Port: port, Connections: connections, Refused: refused}
	}
	told := map[string][]*shoalv1.Flow{
		"one": {flow("10.0.0.5", "10.0.0.6", 5432, 3, 0), flow("192.0.2.9", "10.0.0.6", 5432, 1, 0), flow("192.0.2.9", "10.0.0.5", 80, 2, 0), flow("10.0.0.5", "198.51.100.1", 443, 1, 0), flow("10.0.0.5", "10.0.0.3", 22, 0, 4)},
		"two": {flow("10.0.0.5", "10.0.0.6", 5432, 3, 0), flow("192.0.2.9", "10.0.0.6", 5432, 1, 0)},
	}
	want := []Row{
		{Source: "192.0.2.9", Destination: "db", Port: 5432, Protocol: "tcp", Network: "app", Connections: 1},
		{Source: "192.0.2.9", Destination: "web", Port: 80, Protocol: "tcp", Network: "app", Connections: 2},
		{Source: "web", Destination: "198.51.100.1", Port: 443, Protocol: "tcp", Network: "app", Connections: 1},
		{Source: "web", Destination: "db", Port: 22, Protocol: "tcp", Network: "app", Refused: 4},
		{Source: "web", Destination: "db", Port: 5432, Protocol: "tcp", Network: "app", Connections: 3},
	}
	if got := Sum(c, told); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	c.ByTask = true
	if got := Sum(c, told)[4]; got.Source != "web.1" || got.Destination != "db.1" {
		t.Errorf("by task: %+v", got)
	}
}
