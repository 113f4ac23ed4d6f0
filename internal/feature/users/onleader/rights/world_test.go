package rights

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/spec"
)

// world is a cluster that an admin sets up, and a user of the stack shop. An object named STACK_NAME has that stack's
// label, and its ID is its name after "id-". Its methods return the world, so that a case is one expression.
type world struct {
	t      *testing.T
	golden *goldentest.File
	st     *state.State
	user   spec.User
}

// worlds returns a function that makes a world with one node, and the networks proxy, shop_net and blog_net.
func worlds(t *testing.T) func(grants ...string) *world {
	golden := goldentest.Open(t)
	return func(grants ...string) *world { return newWorld(t, golden, grants...) }
}

func newWorld(t *testing.T, golden *goldentest.File, grants ...string) *world {
	w := &world{t, golden, state.New(), spec.User{ID: "u", Name: "team", Role: spec.RoleDeploy, Stacks: []string{"shop"}, Grants: grants}}
	w.apply(state.Command{InitCluster: &state.InitCluster{Cluster: state.Cluster{ID: "cluster"}, DefaultNetwork: "id-default", Level: state.Level}})
	return w.node(spec.Node{Name: "n1"}).network("proxy").network("shop_net").network("blog_net")
}

func labelsOf(name string) map[string]string {
	if stack, _, ok := strings.Cut(name, "_"); ok {
		return of(stack)
	}
	return nil
}

func (w *world) apply(c state.Command) *world {
	w.t.Helper()
	if r := w.st.Try(c.Stamped(state.Level)); r.Err != nil {
		w.t.Fatalf("%s: %v", c.Kind(), r.Err)
	}
	return w
}

func (w *world) node(n spec.Node) *world {
	w.t.Helper()
	count := len(w.st.NodesWhere(func(*spec.Node) bool { return true }))
	n.ID, n.Role, n.Level, n.Containers = "id-"+n.Name, spec.RoleManager, state.Level, true
	n.Addr, n.ControlPort, n.GossipPort = netip.AddrFrom4([4]byte{192, 0, 2, byte(1 + count)}), 2377, 7946
	return w.apply(state.Command{UpsertNode: &state.UpsertNode{Node: n}})
}

func (w *world) network(name string) *world {
	w.t.Helper()
	return w.apply(state.Command{CreateNetwork: &state.CreateNetwork{Network: spec.Network{ID: "id-" + name, Name: name, Labels: labelsOf(name)}}})
}

func (w *world) blob(kind spec.BlobKind, name string) *world {
	w.t.Helper()
	return w.apply(state.Command{CreateBlob: &state.CreateBlob{Blob: spec.Blob{
		ID: "id-" + string(kind) + "-" + name, Kind: kind, Name: name, Labels: labelsOf(name), Data: []byte("x")}}})
}

// specOf returns a service with one replica of nginx. Unless a text names a network, it is on that of its stack.
func (w *world) specOf(name string, texts ...string) *shoalv1.ServiceSpec {
	sp := merged(w.t, &shoalv1.ServiceSpec{Name: name, Replicas: 1}, append([]string{container(`image: "nginx"`)}, texts...)...)
	if len(sp.Networks) == 0 {
		sp.Networks = []*shoalv1.NetworkAttachment{{Network: cmp.Or(spec.StackOf(labelsOf(name)), "shop") + "_net"}}
	}
	return sp
}

func (w *world) stored(name string, texts ...string) *spec.ServiceSpec {
	w.t.Helper()
	sp, err := api.ToServiceSpec(w.specOf(name, texts...))
	if err != nil {
		w.t.Fatal(err)
	}
	if sp.Labels = labelsOf(name); sp.Global() {
		sp.Replicas = 0
	}
	return &sp
}

func (w *world) service(name string, texts ...string) *world {
	w.t.Helper()
	return w.apply(state.Command{CreateService: &state.CreateService{ID: "id-" + name, Spec: *w.stored(name, texts...)}})
}

// update gives a service a new spec, which leaves its old one as the previous.
func (w *world) update(name string, texts ...string) *world {
	w.t.Helper()
	return w.apply(state.Command{UpdateService: &state.UpdateService{Ref: name, Spec: w.stored(name, texts...)}})
}

func (w *world) canary(name string, texts ...string) *world {
	w.t.Helper()
	return w.apply(state.Command{UpdateService: &state.UpdateService{Ref: name, Spec: w.stored(name, texts...), Canary: &spec.CanaryRequest{Percent: new(10)}}})
}

// task adds a single task.
func (w *world) task(name, image, network string, aliases ...string) *world {
	w.t.Helper()
	c := &state.CreateTask{ID: "id-" + name, Name: name, Networks: []spec.NetworkAttachment{{Network: network, Aliases: aliases}}}
	c.Spec.Image = image
	return w.apply(state.Command{CreateTask: c})
}

// team adds another user, of one stack.
func (w *world) team(stack string, grants ...string) *world {
	w.t.Helper()
	return w.apply(state.Command{ChangeUser: &state.ChangeUser{Create: &spec.User{
		ID: "id-" + stack, Name: stack, Role: spec.RoleDeploy, Stacks: []string{stack}, Grants: grants, Invitation: []byte(stack)}}})
}

// volume has a node report a volume whose labels name a stack.
func (w *world) volume(node, name, stack string) *world {
	w.t.Helper()
	return w.apply(state.Command{ReportVolumes: &state.ReportVolumes{Node: "id-" + node, Index: w.st.Index(), Found: []state.FoundVolume{{Name: name, Stack: stack, Created: 1}}}})
}

func (w *world) stacks(stacks ...string) *world { w.user.Stacks = stacks; return w }

func (w *world) scope() *Scope { return Of(w.st, w.user) }

// verdict returns the outcome of a check.
func verdict(err error) string {
	if err == nil {
		return "allowed"
	}
	if refused(err) {
		return "refused: " + strings.TrimPrefix(err.Error(), connect.CodePermissionDenied.String()+": ")
	}
	return "failed: " + err.Error()
}

// record checks the outcome of a request, and what the scope says beside it.
func (w *world) record(rule string, s *Scope, err error, more ...string) *world {
	w.t.Helper()
	lines := append([]string{verdict(err)}, more...)
	for _, p := range s.Private() {
		lines = append(lines, "private: "+goldentest.Fields(p))
	}
	for _, text := range s.Warnings() {
		lines = append(lines, "warning: "+text)
	}
	w.golden.Check(rule, strings.Join(lines, "\n"))
	return w
}

// ask checks a request of the user's to the managers.
func (w *world) ask(rule string, request proto.Message, texts ...string) *world {
	w.t.Helper()
	s := w.scope()
	return w.record(rule, s, s.Check(merged(w.t, request, texts...)))
}

// rewrites is ask, and also checks what the request has become.
func (w *world) rewrites(rule string, request proto.Message, text string) *world {
	w.t.Helper()
	s := w.scope()
	err := s.Check(merged(w.t, request, text))
	return w.record(rule, s, err, goldentest.Fields(request))
}

// askNode checks a request of the user's to a node.
func (w *world) askNode(rule string, request proto.Message, texts ...string) *world {
	w.t.Helper()
	s := w.scope()
	return w.record(rule, s, s.CheckOnNode(merged(w.t, request, texts...)))
}

// create checks the user's new service shop_new.
func (w *world) create(rule string, texts ...string) *world {
	w.t.Helper()
	return w.ask(rule, &shoalv1.CreateServiceRequest{Spec: w.specOf("shop_new", texts...)})
}

// change checks the user's new spec for a service.
func (w *world) change(rule, name string, texts ...string) *world {
	w.t.Helper()
	return w.ask(rule, &shoalv1.UpdateServiceRequest{Ref: name, Spec: w.specOf(name, texts...)})
}

// replica returns the ID of a task of a service.
func (w *world) replica(service string) string {
	w.t.Helper()
	if ops, _ := state.Plan(w.st, 1); len(ops) > 0 {
		w.apply(state.Command{Schedule: &state.Schedule{Now: 1, Ops: ops}})
	}
	tasks := w.st.Tasks(state.TaskFilter{Service: "id-" + service, All: true})
	if len(tasks) == 0 {
		w.t.Fatalf("%s has no task", service)
	}
	return tasks[0].ID
}

// privileged locks a service.
var privileged = container(`privileged: true`)

func on(network string, aliases ...string) string {
	text := fmt.Sprintf("networks {network: %q", network)
	for _, a := range aliases {
		text += fmt.Sprintf(" aliases: %q", a)
	}
	return text + "}"
}

func image(name string) string { return container(fmt.Sprintf("image: %q", name)) }

func volume(source, more string) string {
	return mount(fmt.Sprintf(`type: "volume" source: %q target: "/d%x" %s`, source, source, more))
}

func labeled(stack string) string {
	return fmt.Sprintf(`labels {key: %q value: %q}`, spec.LabelStack, stack)
}

func route(host, more string) string { return fmt.Sprintf("routes {host: %q port: 80 %s}", host, more) }
