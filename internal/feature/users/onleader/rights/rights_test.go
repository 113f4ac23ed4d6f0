package rights

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

func of(stack string) map[string]string { return map[string]string{spec.LabelStack: stack} }

// scope returns that of a user of the stack shop. The stacks blog and shop_admin are somebody else's.
func scope(t *testing.T, grants ...string) *Scope {
	st := state.New()
	apply := func(c state.Command) {
		if r := st.Try(c.Stamped(state.Level)); r.Err != nil {
			t.Fatalf("%s: %v", c.Kind(), r.Err)
		}
	}
	apply(state.Command{InitCluster: &state.InitCluster{
		Cluster: state.Cluster{ID: "cluster"}, DefaultNetwork: spec.NewID(), Level: state.Level}})
	apply(state.Command{CreateNetwork: &state.CreateNetwork{Network: spec.Network{ID: spec.NewID(), Name: "proxy"}}})
	for _, stack := range []string{"shop", "blog", "shop_admin"} {
		apply(state.Command{CreateNetwork: &state.CreateNetwork{
			Network: spec.Network{ID: spec.NewID(), Name: stack + "_net", Labels: of(stack)}}})
		for _, kind := range []spec.BlobKind{spec.KindSecret, spec.KindConfig} {
			apply(state.Command{CreateBlob: &state.CreateBlob{Blob: spec.Blob{
				ID: stack + string(kind), Kind: kind, Name: stack + "_key", Labels: of(stack), Data: []byte("x")}}})
		}
		sp := spec.ServiceSpec{
			Name: stack + "_db", Labels: of(stack),
			Networks: []spec.NetworkAttachment{{Network: stack + "_net", Aliases: []string{"db"}}, {Network: "proxy"}},
			Routes:   []spec.Route{{Host: strings.ReplaceAll(stack, "_", "-") + ".example.com", Port: 80, HTTP: true}},
		}
		sp.Task.Image = "postgres"
		sp.Task.Mounts = []spec.Mount{{Type: spec.MountVolume, Source: "shop_of" + stack, Target: "/d", Labels: of(stack)}}
		apply(state.Command{CreateService: &state.CreateService{ID: spec.NewID(), Spec: sp}})
	}
	return Of(st, spec.User{ID: "u", Name: "team", Role: spec.RoleDeploy, Stacks: []string{"shop"}, Grants: grants})
}

func merged[M proto.Message](t *testing.T, m M, texts ...string) M {
	for _, text := range texts {
		part := m.ProtoReflect().New().Interface()
		if err := prototext.Unmarshal([]byte(text), part); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		proto.Merge(m, part)
	}
	return m
}

const harmless = `name: "shop_web" networks {network: "shop_net" aliases: "web"} ports {published: 443 target: 80}
	routes {host: "shop.example.com" path: "/new" port: 80}
	task {hostname: "{{.Node.Hostname}}" secrets {name: "shop_key"} container {image: "nginx" cap_add: "cap_chown"
		security_opt: "no-new-privileges:true" api: "read-only" mounts {type: "bind" source: "/var/run/docker.sock"}
		mounts {type: "volume" source: "{{.Service.Name}}-{{.Task.Slot}}"} mounts {type: "tmpfs" options: "exec"}}}`

func container(text string) string { return "task {container {" + text + "}}" }

func mount(text string) string { return container("mounts {" + text + "}") }

// beyond are specs that ask for too much, with the grants that allow each.
var beyond = map[string]string{
	`name: "web"`:          "volume=* name=web",
	`name: "shop_admin_x"`: "volume=* name=shop_admin_*",
	`labels {key: "com.docker.stack.namespace" value: "blog"}`:             "",
	`task {labels {key: "net.shoal.stack" value: "blog"}}`:                 "",
	`networks {network: "blog_net"}`:                                       "network=blog_net",
	`networks {network: "host"}`:                                           "network=host",
	`networks {network: "proxy" aliases: "Blog_DB"}`:                       "network=proxy name=blog_db",
	`ports {published: 7947 protocol: "udp"}`:                              "port=7947",
	`networks {network: "proxy" aliases: "github.com"}`:                    "network=proxy name=github.com",
	`networks {network: "shop_net" mac: "02:00:00:00:00:01"}`:              "",
	`task {hostname: "Blog_db"}`:                                           "name=blog_db",
	`ports {published: 22}`:                                                "port=22",
	`ports {floating: "public"}`:                                           "address=public",
	`ports {addr: "192.0.2.1"}`:                                            "address=192.0.2.1",
	`egress: "public"`:                                                     "address=public",
	`attach: "label=x"`:                                                    "attach",
	`routes {host: "BLOG.example.com." path: "/login"}`:                    "route=blog.example.com",
	`routes {host: "a.test" challenge: "dns"}`:                             "route=a.test",
	`routes {host: "a.test" port: 80 options: "basic-auth=blog_key"}`:      "secret=blog_key",
	`routes {host: "a.test" port: 80 options: "forward-auth=http://sso/"}`: "auth=sso",
	`routes {host: "*" port: 80}`:                                          "route=*",
	`routes {host: "*.example.com"}`:                                       "route=*.example.com",
	`routes {host: "a.test" secret: "blog_key"}`:                           "secret=blog_key",
	`task {secrets {name: "shop_key" id: "blogsecret"}}`:                   "secret=blog_key",
	`task {configs {name: "shop_admin_key"}}`:                              "config=shop_admin_key",
	`task {log {address: "unix:///run/x"}}`:                                "log-address=unix:///run/x",
	`task {resources {oom_score_adj: -1000}}`:                              "oom-score",
	`volumes {name: "blog_data" standby_ms: 10000 auto_failover: true}`:    "",
	`volumes {name: "shop_data" backup {repository: "/etc" secret: "shop_key" schedule: "@daily" keep: "1"}}`: "",
	`task {network_of: "x"}`:                                              "",
	container(`image: "postgres" pull: "always"`):                         "image=postgres*",
	container(`privileged: true`):                                         "privileged",
	container(`cap_add: "all"`):                                           "cap=ALL",
	container(`security_opt: "seccomp=unconfined"`):                       "security-opt=seccomp=unconfined",
	container(`devices: "/dev/sda:/dev/x"`):                               "device=/dev/sda",
	container(`host_namespaces: "pid"`):                                   "namespace=pid",
	mount(`type: "bind" source: "/srv/"`):                                 "bind=/srv",
	mount(`type: "bind" source: "/srv/link/.." read_only: true`):          "",
	mount(`type: "tmpfs" options: "rbind"`):                               "privileged",
	mount(`type: "volume" source: "blog_data"`):                           "volume=blog_data",
	mount(`type: "volume" source: "shop_ofblog"`):                         "volume=shop_ofblog",
	mount(`type: "volume" source: "shop_{{print \"admin_x\"}}"`):          "",
	mount(`type: "volume" driver: "nfs"`):                                 "volume-driver=nfs",
	mount(`type: "volume" driver_opts {key: "device" value: "/"}`):        "volume-options",
	mount(`type: "volume" labels {key: "net.shoal.stack" value: "blog"}`): "",
}

func refused(err error) bool { return connect.CodeOf(err) == connect.CodePermissionDenied }

func TestSpecs(t *testing.T) {
	create := func(text string, grants ...string) error {
		return scope(t, grants...).Check(&shoalv1.CreateServiceRequest{Spec: merged(t, &shoalv1.ServiceSpec{}, harmless, text)})
	}
	if err := create(""); err != nil {
		t.Fatal(err)
	}
	for text, needed := range beyond {
		grants := strings.Fields(needed)
		if err := create(text, grants[:max(len(grants)-1, 0)]...); !refused(err) {
			t.Errorf("%s isn't refused: %v", text, err)
		}
		if err := create(text, grants...); needed != "" && err != nil {
			t.Errorf("%s with %s: %v", text, needed, err)
		}
	}
	if err := create(mount(`type: "bind" source: "/srv/link"`), "bind=/srv", "bind=/srv/link:ro"); !refused(err) {
		t.Errorf("a writable mount below a granted path: %v", err)
	}
}

// TestCheckedFields fails for a field that is classified as checked, and that no spec above has.
func TestCheckedFields(t *testing.T) {
	tried := map[protoreflect.FullName]bool{}
	var wanted []protoreflect.FullName
	var walk func(protoreflect.Message)
	walk = func(m protoreflect.Message) {
		for i := range m.Descriptor().Fields().Len() {
			f := m.Descriptor().Fields().Get(i)
			if class, _ := access.ClassOf(f); class.Set == access.Checked {
				wanted = append(wanted, f.FullName())
			}
			tried[f.FullName()] = tried[f.FullName()] || m.Has(f)
			if f.Message() != nil && !f.IsMap() && m.Has(f) && f.IsList() {
				walk(m.Get(f).List().Get(0).Message())
			} else if f.Message() != nil && !f.IsMap() && m.Has(f) {
				walk(m.Get(f).Message())
			}
		}
	}
	for text := range beyond {
		walk(merged(t, &shoalv1.ServiceSpec{}, text).ProtoReflect())
	}
	slices.Sort(wanted)
	for _, name := range slices.Compact(wanted) {
		if !tried[name] {
			t.Errorf("no spec tries %s", name)
		}
	}
}

// TestCalls makes each request for the user's stack, and for another.
func TestCalls(t *testing.T) {
	type row struct {
		request proto.Message
		text    string
	}
	for _, r := range []row{
		{&shoalv1.CreateNetworkRequest{}, `name: "STACK_new"`},
		{&shoalv1.RemoveNetworkRequest{}, `ref: "STACK_net"`},
		{&shoalv1.ConnectNetworkRequest{}, `network: "STACK_net" target: "shop_db"`},
		{&shoalv1.ConnectNetworkRequest{}, `network: "shop_net" target: "STACK_db"`},
		{&shoalv1.DisconnectNetworkRequest{}, `network: "proxy" target: "STACK_db"`},
		{&shoalv1.UpdateServiceRequest{}, `ref: "STACK_db" replicas: 0`},
		{&shoalv1.RemoveServiceRequest{}, `ref: "STACK_db"`},
		{&shoalv1.CreateBlobRequest{}, `blob {kind: "secret" name: "STACK_new"}`},
		{&shoalv1.ReplaceBlobRequest{}, `blob {kind: "secret" name: "STACK_key"} dry_run: true`},
		{&shoalv1.UpdateBlobRequest{}, `kind: "secret" ref: "STACK_key" data: "guess"`},
		{&shoalv1.RemoveBlobRequest{}, `kind: "config" ref: "STACK_key"`},
		{&shoalv1.MoveVolumeRequest{}, `name: "STACK_data"`},
		{&shoalv1.FindImageRequest{}, `image: "STACK/web:1"`},
		{&shoalv1.ImageTagRequest{}, `image: "nginx" name: "STACK/web"`},
		{&shoalv1.ImageRemoveRequest{}, `image: "STACK/web"`},
		{&shoalv1.ImageFetchRequest{}, `image: "STACK/web"`},
		{&shoalv1.ImagePushRequest{}, `image: "STACK/web"`},
		{&shoalv1.ImageSaveRequest{}, `images: ["shop/web", "STACK/web"]`},
		{&shoalv1.VolumeCreateRequest{}, `name: "STACK_data"`},
		{&shoalv1.VolumeRemoveRequest{}, `name: "STACK_data"`},
		{&shoalv1.VolumeExportRequest{}, `name: "STACK_data"`},
		{&shoalv1.VolumeImportRequest{}, `name: "STACK_data"`},
	} {
		name := string(r.request.ProtoReflect().Descriptor().Name())
		check := scope(t, "network=proxy").Check // which shop_db is on
		if strings.HasPrefix(name, "Image") || strings.HasPrefix(name, "Volume") {
			check = scope(t).CheckOnNode
		}
		for _, stack := range []string{"shop", "blog", "shop_admin"} {
			err := check(merged(t, proto.Clone(r.request), strings.ReplaceAll(r.text, "STACK", stack)))
			if stack == "shop" && err != nil || stack != "shop" && !refused(err) {
				t.Errorf("%s for %s: %v", name, stack, err)
			}
		}
	}
	for _, request := range []proto.Message{
		&shoalv1.CreateNetworkRequest{Name: "shop_new", Subnets: []string{"8.8.8.0/24"}},
		&shoalv1.CreateNetworkRequest{Name: "shop_new", Driver: spec.DriverBridge},
		&shoalv1.CreateNetworkRequest{Name: "shop_new", Options: map[string]string{"multicast": "", "multicast-rate": "10001"}},
		merged(t, &shoalv1.CreateServiceRequest{}, `spec {name: "shop_x" networks {network: "shop_net"} task {command: "id"}}`),
		merged(t, &shoalv1.CreateServiceRequest{}, `spec {name: "shop_x" task {container {image: "on-default"}}}`),
		&shoalv1.CreateTaskRequest{},
		&shoalv1.RunBackupRequest{},
		&shoalv1.ListBackupsRequest{Volume: "blog_data"},
		&shoalv1.ListBackupsRequest{Volume: "shop_data", From: &shoalv1.Backup{Repository: "/etc"}},
		&shoalv1.RestoreBackupRequest{Volume: "shop_data", To: "blog_data"},
		&shoalv1.RestoreBackupRequest{Volume: "blog_data", To: "shop_data"},
	} {
		if err := scope(t).Check(request); !refused(err) {
			t.Errorf("%v isn't refused: %v", request, err)
		}
	}
	// An ID goes before a name, so this one would take the place of somebody's network.
	hijack := &shoalv1.CreateNetworkRequest{Name: "shop_new", Id: "backendstore"}
	if err := scope(t).Check(hijack); err != nil || hijack.Id == "backendstore" || spec.StackOf(hijack.Labels) != "shop" {
		t.Errorf("got %v, %v", hijack, err)
	}
}

// TestEveryCallOfDeployIsChecked wants a check for exactly the calls that are declared for the role deploy.
func TestEveryCallOfDeployIsChecked(t *testing.T) {
	s := scope(t)
	// Without these fields, the requests are for admins.
	fields := map[protoreflect.Name]string{"CreateBlob": `blob {kind: "secret"}`, "RecordEvent": `event {type: "container"}`,
		"CreateService": "spec {" + harmless + "}", "RunBackup": `volume: "shop_a"`, "ListBackups": `volume: "shop_a"`, "RestoreBackup": `volume: "shop_a"`}
	for service, check := range map[protoreflect.Name]func(any) error{"Control": s.Check, "Node": s.CheckOnNode} {
		methods := shoalv1.File_shoal_v1_shoal_proto.Services().ByName(service).Methods()
		for i := range methods.Len() {
			m := methods.Get(i)
			request, err := access.NewRequest(m)
			if err != nil {
				t.Fatal(err)
			}
			path := fmt.Sprintf("/shoal.v1.%s/%s", service, m.Name())
			checked := fmt.Sprint(check(merged(t, request, fields[m.Name()]))) != s.unclassified().Error()
			if role := calls.Of(path).Role; checked != (role == spec.RoleDeploy) {
				t.Errorf("%s is declared for the role %q, and has a case in Check or CheckOnNode: %t", path, role, checked)
			}
		}
	}
}
