package rights

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/spec"
)

func prefixes(texts ...string) (out []netip.Prefix) {
	for _, s := range texts {
		out = append(out, netip.MustParsePrefix(s))
	}
	return out
}

// TestRequestsGetIDs: a request that was checked means the same objects when it is carried out.
func TestRequestsGetIDs(t *testing.T) {
	w := worlds(t)("network=proxy").service("shop_web").service("blog_web").blob(spec.KindSecret, "shop_key").task("solo", "nginx", "proxy")
	w.rewrites("a new network gets its stack and an ID of the user's", &shoalv1.CreateNetworkRequest{}, `name: "shop_new" id: "chosen"`).
		rewrites("remove a network", &shoalv1.RemoveNetworkRequest{}, `ref: "shop_net"`).
		rewrites("encrypt a network", &shoalv1.EncryptNetworkRequest{}, `ref: "shop_net"`).
		ask("but not another's", &shoalv1.EncryptNetworkRequest{}, `ref: "blog_net"`).
		ask("only an admin cancels that", &shoalv1.EncryptNetworkRequest{}, `ref: "shop_net" cancel: true`).
		rewrites("connect", &shoalv1.ConnectNetworkRequest{}, `target: "shop_web" network: "proxy"`).
		ask("connect with another's name", &shoalv1.ConnectNetworkRequest{}, `target: "shop_web" network: "proxy" aliases: "blog_x"`).
		ask("without its last network, a service would be on the default one", &shoalv1.DisconnectNetworkRequest{}, `target: "shop_web" network: "shop_net"`).
		ask("another's service isn't disconnected", &shoalv1.DisconnectNetworkRequest{}, `target: "blog_web" network: "blog_net"`).
		rewrites("a new service", &shoalv1.CreateServiceRequest{}, `id: "chosen" spec {name: "shop_new" `+on("proxy")+image("x")+`}`).
		rewrites("its secrets", &shoalv1.CreateServiceRequest{}, `spec {name: "shop_new" `+on("proxy")+`task {secrets {name: "shop_key"} container {image: "x"}}}`).
		rewrites("a new spec keeps the stack", &shoalv1.UpdateServiceRequest{}, `ref: "shop_web" spec {`+on("proxy")+image("x")+`} routes_from: "shop_web"`).
		change("and can't name another", "shop_web", labeled("blog")).
		rewrites("a new secret", &shoalv1.CreateBlobRequest{}, `blob {kind: "secret" name: "shop_new" labels {key: "a" value: "b"}}`).
		ask("a new config", &shoalv1.CreateBlobRequest{}, `blob {kind: "config" name: "shop_new"}`).
		rewrites("a secret's new version", &shoalv1.ReplaceBlobRequest{}, `blob {kind: "secret" name: "id-secret-shop_key"}`).
		ask("can't go to another stack", &shoalv1.ReplaceBlobRequest{}, `blob {kind: "secret" name: "shop_key" `+labeled("blog")+`}`).
		rewrites("a secret's labels", &shoalv1.UpdateBlobRequest{}, `kind: "secret" ref: "shop_key"`).
		rewrites("which may name the stack in the other way", &shoalv1.UpdateBlobRequest{}, `kind: "secret" ref: "shop_key" labels {key: "`+spec.LabelOwner+`" value: "shop"}`).
		rewrites("remove a secret", &shoalv1.RemoveBlobRequest{}, `kind: "secret" ref: "shop_key"`).
		rewrites("move a volume", &shoalv1.MoveVolumeRequest{}, `name: "shop_data" id: "chosen"`).
		rewrites("a single task is nobody's", &shoalv1.StopTaskRequest{}, `ref: "solo"`).
		ask("stop a replica", &shoalv1.StopTaskRequest{Ref: w.replica("shop_web")})
	for _, r := range []proto.Message{&shoalv1.RemoveNetworkRequest{Ref: "no-such"}, &shoalv1.EncryptNetworkRequest{Ref: "no-such"},
		&shoalv1.StopTaskRequest{Ref: "no-such"}, &shoalv1.RemoveServiceRequest{Ref: "no-such"}, &shoalv1.RemoveBlobRequest{Kind: "secret", Ref: "no-such"},
		&shoalv1.DisconnectNetworkRequest{Target: "no-such"}, &shoalv1.ConnectNetworkRequest{Target: "shop_web", Network: "no-such"},
		&shoalv1.UpdateServiceRequest{Ref: "no-such", Spec: &shoalv1.ServiceSpec{}}, &shoalv1.CreateServiceRequest{}, &shoalv1.CreateBlobRequest{}} {
		w.ask(fmt.Sprint(r.ProtoReflect().Descriptor().Name(), " of nothing"), r)
	}
}

func TestStepsOfADeploy(t *testing.T) {
	w := worlds(t)().service("shop_web").service("blog_web").blob(spec.KindSecret, "shop_key").blob(spec.KindSecret, "blog_key")
	for _, text := range []string{`create_network {name: "STACK_new"}`, `create_blob {kind: "secret" name: "STACK_new"}`,
		`replace_blob {kind: "secret" name: "STACK_key"}`, `create_service {name: "STACK_new" ` + on("shop_net") + image("x") + `}`,
		`update_service {name: "STACK_web" ` + on("shop_net") + image("x") + `}`, `update_service {name: "shop_web" ` + on("STACK_net") + image("x") + `}`,
		`remove_service: "STACK_web"`, ``} {
		check := func(stack string) string {
			return verdict(w.scope().CheckChange(merged(t, &shoalv1.Change{}, strings.ReplaceAll(text, "STACK", stack))))
		}
		w.golden.Check("{"+text+"}", check("shop")+"\n"+check("blog"))
	}
}

func TestNewObjectsGetAStack(t *testing.T) {
	fresh := worlds(t)
	type network = shoalv1.CreateNetworkRequest
	fresh().ask("a name begins with the stack's", &network{Name: "plain"}).
		ask("labels name an own stack", &network{Name: "shop_new", Labels: of("blog")}).
		ask("a service's name, too", &shoalv1.CreateServiceRequest{}, `spec {name: "Blog_new"}`).
		ask("the usual rate of multicast is allowed", &network{Name: "shop_new", Options: map[string]string{"multicast": ""}}).
		ask("fields for admins aren't", &network{Name: "shop_new", Node: "n1"})
	fresh("network=*").ask("no grant gives another stack's name to a network", &network{Name: "blog_new"}).
		stacks("a*", "shop", "z").rewrites("a granted name gets the first stack that is no pattern", &network{}, `name: "plain"`).
		rewrites("an own name gets its stack", &network{}, `name: "z_new"`).
		rewrites("unless its labels have one", &network{}, `name: "z_new" `+labeled("shop")).
		stacks("a*").ask("patterns alone give no stack", &network{Name: "plain"})
	fresh("name=blog_new").rewrites("a service may be granted another stack's name", &shoalv1.CreateServiceRequest{},
		`spec {name: "blog_new" `+on("shop_net")+image("x")+`}`)
	fresh("nonsense=", "subnet=192.168.0.0/16").ask("a subnet outside of the pools needs a grant", &network{Name: "shop_new", Subnets: []string{"192.168.1.0/24"}})
}

func TestLockedServices(t *testing.T) {
	fresh := worlds(t)
	type update = shoalv1.UpdateServiceRequest
	replace := func(kind, name string) proto.Message {
		return &shoalv1.ReplaceBlobRequest{Blob: &shoalv1.Blob{Kind: kind, Name: name}}
	}
	blobs := func() *world {
		return fresh().blob(spec.KindSecret, "shop_key").blob(spec.KindConfig, "shop_key").blob(spec.KindSecret, "shop_other")
	}
	const secret, config = `task {secrets {name: "shop_key"}}`, `task {configs {name: "shop_key"}}`
	w := blobs().service("shop_z", privileged, secret).service("shop_root", privileged, secret).service("shop_y", privileged, secret).service("shop_web", config)
	w.ask("a locked service can be scaled", &update{}, `ref: "shop_root" replicas: 2`).
		ask("but not connected", &shoalv1.ConnectNetworkRequest{Target: "shop_root", Network: "shop_net"}).
		ask("its routes can't be taken", &update{Spec: w.specOf("shop_web")}, `ref: "shop_web" routes_from: ["shop_root", "shop_web"]`).
		ask("its secret can't be replaced", replace("secret", "shop_key")).
		ask("another secret can", replace("secret", "shop_other")).
		ask("and a config of that name", replace("config", "shop_key"))
	blobs().service("shop_root", privileged, config).service("blog_root", privileged, secret).
		ask("its config can't", replace("config", "shop_key")).
		ask("another stack's service locks nothing", replace("secret", "shop_key"))
	w = fresh().blob(spec.KindConfig, "shop_key").apply(state.Command{CreateBlob: &state.CreateBlob{Blob: spec.Blob{ID: "id-logins", Kind: spec.KindSecret,
		Name: "shop_key", Labels: of("shop"), Data: []byte("ann:$2y$05$" + strings.Repeat("a", 53))}}})
	w.service("shop_root", privileged, route("a.test", `options: "basic-auth=shop_key"`)).
		ask("nor can the secret of its route", replace("secret", "shop_key")).
		ask("which is no config", replace("config", "shop_key"))

	fresh().service("shop_web", privileged).update("shop_web").
		ask("a rollback is checked as the previous spec", &update{}, `ref: "shop_web" rollback: true`).
		ask("which locks nothing", &shoalv1.ConnectNetworkRequest{Target: "shop_web", Network: "shop_net"}).
		ask("and doesn't matter to other requests", &update{}, `ref: "shop_web" promote: true`).
		canary("shop_web", container(`cap_add: "SYS_ADMIN"`)).
		ask("a canary locks", &shoalv1.ConnectNetworkRequest{Target: "shop_web", Network: "shop_net"}).
		ask("it can be ended", &update{}, `ref: "shop_web" rollback: true`).
		ask("but not promoted", &update{}, `ref: "shop_web" promote: true`).
		ask("nor given more", &update{}, `ref: "shop_web" canary {percent: 50}`)
	fresh().task("solo", "nginx", "proxy").service("shop_web", container(`pull: "always"`)).
		ask("a pull doesn't lock", &shoalv1.ConnectNetworkRequest{Target: "shop_web", Network: "shop_net"})
}

func TestRulesOfNames(t *testing.T) {
	fresh := worlds(t)
	guest := func() *world { return fresh("network=proxy") }
	fresh().create("an own network takes any name", on("shop_net", "db", "github.com", "shop_db")).
		create("but that of another stack", on("shop_net", "blog_db", "db")).
		create("a hostname is a name", `task {hostname: "blog_db"}`).
		service("shop_web", on("shop_net", "blog_db")).
		change("a name that a service has may stay", "shop_web", on("shop_net", "Blog_db"))
	fresh("network=host").create("the host's network has no names", on("host"), `task {hostname: "blog_db"}`)
	guest().create("a guest may have a free name", on("proxy", "db", "{{.Task.Slot}}")).
		create("but none with a dot", on("proxy", "github.com")).
		create("nor with a template that it controls", on("proxy", `{{index .Service.Labels "x"}}`))
	guest().service("blog_db", on("proxy", "db")).service("blog_a", on("proxy", "DB")).
		create("a guest's name that others use becomes private", on("proxy", "Db"))
	guest().task("Solo", "nginx", "proxy", "cache").create("names of single tasks count", on("proxy", "solo", "cache"))
	guest().service("shop_db", on("proxy", "db")).create("the user's own don't", on("proxy", "db"))
	guest().service("blog_db", on("blog_net", "db")).create("nor those on unrelated networks", on("proxy", "db"))

	neighbour := func() *world { return guest().service("blog_web", on("proxy"), on("blog_net")) }
	neighbour().service("blog_db", on("blog_net", "db")).create("a neighbour prefers its own stack's name on its other network", on("proxy", "db"))
	neighbour().service("wiki_db", on("blog_net", "db")).create("a third stack's name there could be hidden", on("proxy", "db"))
	neighbour().service("blog_db", on("blog_net", "db")).service("wiki_web", on("proxy"), on("blog_net")).
		create("as could the name for a neighbour of another stack", on("proxy", "db"))
	guest().service("web", on("proxy"), on("blog_net")).service("db", on("blog_net")).create("or of no stack", on("proxy", "db"))

	host := func() *world { return fresh().service("blog_db", on("shop_net", "db")) }
	host().create("an owner takes a short name from its guests", on("shop_net", "db")).
		create("a name with a dot stays private beside guests", on("shop_net", "github.com")).
		create("and has no template", on("shop_net", "{{.Task.Slot}}.example.com"))
	host().service("db", on("shop_net")).create("a guest keeps its own name", on("shop_net", "db"))
	fresh().service("blog_db", on("shop_net", "a.test")).create("and a name with a dot", on("shop_net", "a.test"))
	fresh().service("blog_web", on("shop_net"), on("proxy")).service("wiki_db", on("proxy", "db")).
		create("a name on a guest's other network isn't taken", on("shop_net", "db"))

	fresh().service("shop_root", privileged, on("shop_net", "root"), on("blog_net")).service("blog_db", on("blog_net", "db")).service("wiki_x", on("proxy", "x")).
		create("a locked service's names can't be taken", on("shop_net", "root")).
		create("nor those that it resolves", on("shop_net", "db")).
		create("nor those of hosts", on("shop_net", "github.com")).
		create("others can", on("shop_net", "x"))

	lan := func(w *world) *world {
		return w.apply(state.Command{CreateNetwork: &state.CreateNetwork{Network: spec.Network{ID: "id-lan", Name: "shop_lan", Labels: of("shop"),
			Driver: "macvlan", Subnets: prefixes("192.168.1.0/24"), Options: map[string]string{"parent": "eth0"}}}})
	}
	lan(fresh()).create("a LAN needs a grant, also an own one", on("shop_lan"))
	lan(fresh("network=shop_lan")).create("which leaves its names to check", on("shop_lan", "blog_db"))
}

func TestRulesOfRoutesAndPorts(t *testing.T) {
	fresh := worlds(t)
	const auth = `options: "forward-auth=http://sso.test/"`
	fresh().service("blog_web", route("a.test", ""), route("*.b.test", ""), route("x.c.test", auth)).service("shop_web", route("a.test", `path: "/shop"`)).
		create("a free host is allowed", route("free.test", "")).
		create("another stack's isn't", route("a.test", `path: "/new"`)).
		change("unless the service has that route", "shop_web", route("a.test", `path: "/shop"`)).
		create("nor a host below its wildcard", route("x.b.test", "")).
		create("nor a wildcard above its host", route("*.c.test", "")).
		create("nor the host of its auth service", route("sso.test", "")).
		create("an auth service on a shared host needs a grant", route("free.test", `options: "forward-auth=http://a.test/"`)).
		create("an invalid route is no refusal", route("no host", ""), privileged).
		create("a floating address needs a grant", route("free.test", `options: "address=public"`))
	fresh().service("shop_sso", route("sso.test", "")).service("blog_web", route("b.test", auth)).
		create("an own host may be the auth service of others", route("sso.test", `path: "/new"`)).
		create("and of own routes", route("a.test", auth))
	fresh().create("also a host of the same request", route("sso.test", ""), route("a.test", auth)).
		service("shop_web", route("a.test", auth)).create("an own route's auth service leaves the host free", route("sso.test", ""))
	for _, c := range [][2]string{{"a.test", "a.test"}, {"*.a.test", "x.a.test"}, {"x.a.test", "*.a.test"}, {"b.test", "a.test"}} {
		fresh().team("blog", "route=*").service("shop_web", route(c[0], `path: "/shop"`)).service("blog_web", route(c[1], "")).
			create(fmt.Sprintf("the owner of %s routes %s, which a team with a grant has", c[0], c[1]), route(c[1], `path: "/new"`))
	}
	fresh().team("blog", "route=b.test").team("wiki", "route=*").service("shop_web", route("a.test", `path: "/shop"`)).service("blog_web", route("a.test", "")).
		create("a guest needs the grant for that host itself", route("a.test", `path: "/new"`))

	fresh().create("a wildcard is free without a DNS provider", route("*.a.test", "")).
		blob(spec.KindSecret, "shop_cert").blob(spec.KindSecret, "token").
		apply(state.Command{UpdateProxy: &state.UpdateProxy{Settings: state.ProxySettings{Issuer: spec.Issuer{DNSProvider: "cloudflare", DNSSecret: "token"}}}}).
		create("with one, it needs a grant", route("*.a.test", "")).
		create("but a plain host doesn't", route("a.test", "")).
		create("nor one without TLS", route("*.a.test", "http: true")).
		create("nor one with its own certificate", route("*.a.test", `secret: "shop_cert"`)).
		create("nor one with the cluster's issuer", route("*.a.test", `issuer: "cluster"`)).
		service("shop_web", route("*.a.test", "")).change("nor one that the service has", "shop_web", route("*.a.test", ""))

	w := fresh().node(spec.Node{Name: "n2", Encrypts: true, EncryptionKeys: []spec.EncryptionKey{{Generation: 3, Port: 9001, Public: []byte(strings.Repeat("k", 32))}}})
	var refusedPorts []string
	for _, protocol := range []string{spec.TCP, spec.UDP} {
		for _, n := range []uint32{0, 1, 80, 443, 7946, 7947, 7948, 7949, 8999, 9000, 9001, 9002} {
			if w.scope().port(&shoalv1.Port{Published: n, Protocol: protocol}) != nil {
				refusedPorts = append(refusedPorts, fmt.Sprint(n, "/", protocol))
			}
		}
	}
	w.golden.Check("low ports and those of WireGuard need a grant", strings.Join(refusedPorts, " "))
	many := "ports {published: 1} ports {published: 1}"
	for n := 2; n <= 11; n++ {
		many += fmt.Sprintf("ports {published: %d}", n)
	}
	w.create("a refusal names the first ten reasons, each once", many).
		create("a floating address comes before an IP address", `ports {floating: "public" addr: "192.0.2.1"}`).
		create("a missing secret is no refusal", privileged, `task {secrets {name: "no-such"}}`).
		ask("a service that selects containers needs a grant for that, and no image", &shoalv1.CreateServiceRequest{}, `spec {name: "shop_new" attach: "label=x" `+on("shop_net")+`}`)
}

func TestRulesOfVolumes(t *testing.T) {
	fresh := worlds(t)
	remove := func(name string) proto.Message { return &shoalv1.VolumeRemoveRequest{Name: name} }
	fresh().volume("n1", "data", "shop").volume("n1", "shop_theirs", "blog").volume("n1", "shop_new-1", "blog").
		create("a label gives a volume to a stack", volume("data", "")).
		askNode("also for its removal", remove("data")).
		create("whatever its name is", volume("shop_theirs", "")).
		create("a template stands for all volumes that it matches", volume("{{.Service.Name}}-{{.Task.Slot}}", "")).
		create("an unlabeled volume belongs to the stack of its name", volume("blog_data", "")).
		create("or to none", volume("other", "")).
		create("an anonymous volume is allowed", volume("", "")).
		create("the local driver needs no grant", volume("shop_data", `driver: "local"`)).
		create("an unknown kind of mount is for admins", mount(`type: "npipe"`)).
		node(spec.Node{Name: "n2"}).volume("n2", "data", "").volume("n2", "loose", "").volume("n2", "shop_data", "").
		askNode("an unlabeled copy keeps a volume from being removed", remove("data")).
		askNode("unless its name is the stack's", remove("shop_data")).
		askNode("another's volume is named as that", remove("loose"))
	fresh().volume("n1", "data", "shop").volume("n1", "loose", "").askNode("other unlabeled volumes don't", remove("data"))
	fresh("volume=*").askNode("a grant allows no removal", remove("blog_data")).
		askNode("but a new volume", &shoalv1.VolumeCreateRequest{Name: "blog_data"})
	fresh("volume-driver=nfs", "volume-options").create("a driver's volume can't go to another stack", volume("shop_a", `driver: "nfs" `+labeled("blog"))).
		create("nor one with options", volume("shop_a", `driver_opts {key: "a" value: "b"} `+labeled("blog")))
	fresh().team("blog", "volume=shop_data").volume("n1", "shop_data", "blog").volume("n1", "blog_data", "blog").create("a guest's label doesn't count", volume("shop_data", ""))
	fresh().team("blog", "volume=data").volume("n1", "data", "blog").create("but it does if the name is no stack's", volume("data", ""))
	fresh().node(spec.Node{Name: "n2"}).volume("n1", "shop_data", "blog").volume("n2", "shop_data", "shop").
		create("of two labels, that of the name's stack counts", volume("shop_data", ""))
	fresh().volume("n1", "data", "shop").service("blog_web", volume("data", labeled("blog")), volume("shop_data", "")).
		create("a node's report comes before a service's label", volume("data", "")).
		create("a mount without a label claims nothing", volume("shop_data", ""))

	locked := func(mounts ...string) *world { return fresh().service("shop_root", append(mounts, privileged)...) }
	locked(volume("shop_data", "read_only: true"), volume("{{.Service.Name}}-{{.Task.Slot}}", ""), volume("", "")).
		create("a locked service's volume can't be written", volume("shop_data", "")).
		create("also by a template", volume("shop_{{.Task.Slot}}", "")).
		create("or if it has a template", volume("shop_root-1", "")).
		create("it can be read", volume("shop_data", "read_only: true")).
		create("others can be written", volume("shop_other", "")).
		change("the service itself can write without its privileges", "shop_root", volume("shop_data", "")).
		askNode("it can't be removed", remove("shop_data")).
		askNode("but exported", &shoalv1.VolumeExportRequest{Name: "shop_data"}).
		askNode("and created", &shoalv1.VolumeCreateRequest{Name: "shop_data"}).
		service("shop_reader", volume("shop_data", "read_only: true")).service("blog_writer", volume("shop_data", "")).
		create("a reader or another stack's writer shares nothing", volume("shop_data", "")).
		service("shop_writer", volume("shop_data", "")).
		create("an own writer shows that the admin shares it", volume("shop_data", ""))
	fresh("bind=/srv").create("a bind mount needs a grant for its path", mount(`type: "bind" source: "/etc" read_only: true`)).
		create("Docker's socket needs one for writing", mount(`type: "bind" source: "/var/run/docker.sock" read_only: true`)).
		create("no path may lead upwards", mount(`type: "bind" source: "/srv/a/../b"`))

	w := fresh().volume("n1", "data", "shop")
	w.golden.Check("the stacks of volumes and images", fmt.Sprintf("%q", []string{StackOfVolume(w.st, "data"), StackOfVolume(w.st, "blog_data"),
		StackOfVolume(w.st, "other"), StackOfImage(w.st, "blog/web"), StackOfImage(w.st, "nginx")}))
}

func TestRulesOfImages(t *testing.T) {
	fresh := worlds(t)
	digest := "@sha256:" + strings.Repeat("a", 64)
	pull := func(name string) proto.Message { return &shoalv1.ImagePullRequest{Image: name} }
	w := fresh("image=base/*").team("blog").
		service("shop_web", image("shop/own")).
		service("shop_root", privileged, image("shop/before")).update("shop_root", privileged, image("shop/locked")).
		service("blog_a", image("shop/by-tag")).service("blog_b", image("shop/by-digest:1"+digest)).service("blog_c", image("base/granted:1"+digest)).
		service("wiki_a", on("proxy"), image("shop/of-admin:1"+digest)).service("blog_d", image("blog/theirs")).service("blog_e", image("shop/by-tag")).
		task("solo", "shop/single", "proxy")
	w.golden.Check("own names that others depend on are in use", strings.ReplaceAll(goldentest.Fields(w.scope().Images()), " docker.io", "\n  docker.io"))
	w.askNode("a pull must not change what others run", pull("blog/theirs:latest")).
		askNode("another tag doesn't", pull("blog/theirs:2")).
		askNode("nor a digest", pull("shop/of-admin:1"+digest)).
		askNode("nor a name that is none", pull("Not Valid")).
		create("a spec can't run the image of another stack", image("blog/theirs")).
		askNode("each saved image is checked", &shoalv1.ImageSaveRequest{Images: []string{"blog/theirs", "shop/own"}})
}

func TestRulesOfTasksOnNodes(t *testing.T) {
	w := worlds(t)().task("solo", "nginx", "proxy").service("shop_web", container(`pull: "always"`)).service("shop_root", privileged).
		service("shop_guest", on("proxy")).service("blog_web")
	for _, request := range []func(task string) proto.Message{
		func(task string) proto.Message {
			return merged(t, &shoalv1.ExecRequest{}, fmt.Sprintf("start {task: %q}", task))
		},
		func(task string) proto.Message { return &shoalv1.ForwardRequest{Task: task} },
		func(task string) proto.Message { return &shoalv1.AttemptRequest{Task: task} },
		func(task string) proto.Message { return &shoalv1.KillRequest{Task: task} },
		func(task string) proto.Message { return &shoalv1.TopRequest{Task: task, Args: []string{"aux"}} },
		func(task string) proto.Message {
			return merged(t, &shoalv1.RecordEventRequest{}, fmt.Sprintf(`event {type: "container" id: %q}`, task))
		},
	} {
		lines := []string{"unknown: " + verdict(w.scope().CheckOnNode(request("no-such"))), "single: " + verdict(w.scope().CheckOnNode(request("id-solo")))}
		for _, service := range []string{"shop_web", "shop_root", "shop_guest", "blog_web"} {
			id := w.replica(service)
			lines = append(lines, service+": "+strings.ReplaceAll(verdict(w.scope().CheckOnNode(request(id))), id, "ID"))
		}
		w.golden.Check(string(request("").ProtoReflect().Descriptor().Name()), strings.Join(lines, "\n"))
	}
}

func TestOnlyAdminsSendFromNodes(t *testing.T) {
	w := worlds(t)().service("shop_web")
	own := w.replica("shop_web")
	w.askNode("the node", &shoalv1.AttemptRequest{}).
		askNode("its proxy", &shoalv1.AttemptRequest{Replica: own}).
		askNode("its proxy, beside an own task", &shoalv1.AttemptRequest{Task: own, Replica: own})
}
