package stack

import (
	"reflect"
	"testing"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

func withLogin(image, login string) spec.ServiceSpec {
	sp := spec.ServiceSpec{Name: "shop_web"}
	sp.Task.Image, sp.Task.RegistryAuth = image, login
	return sp
}

func TestRollbackKeepsTheNewerLoginOfARegistry(t *testing.T) {
	former := Service{former: api.ServiceSpec(withLogin("a.example/web:1", "old"))}
	for _, k := range []struct{ image, login, want string }{
		{"a.example/web:2", "new", "new"},
		{"b.example/web:2", "new", "old"},
		{"a.example/web:2", "", "old"},
	} {
		got, err := cluster{}.formerSpec(former, &shoalv1.Service{Spec: api.ServiceSpec(withLogin(k.image, k.login))})
		if err != nil || got.Task.RegistryAuth != k.want || got.Task.Image != "a.example/web:1" {
			t.Errorf("from %s with login %q: %+v, %v", k.image, k.login, got.Task.Container, err)
		}
	}
}

func TestFormerOrderCanBeMet(t *testing.T) {
	got := formerOrder(&shoalv1.ShowFormerDeployResponse{
		Services: []*shoalv1.ServiceSpec{{Name: "db"}},
		Needs: []*shoalv1.DeployNeed{
			{Service: "self", On: "self", Condition: ConditionStarted},
			{Service: "web", On: "db", Condition: ConditionHealthy},
			{Service: "db", On: "web", Condition: ConditionHealthy},
			{Service: "app", On: "db", Condition: ConditionCompleted},
		},
	})
	if want := (map[string][]Dependency{"web": {{"db", ConditionHealthy, true}}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
