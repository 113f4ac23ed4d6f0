package access

import (
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/spec"
)

func eachMethod(fn func(path string, m protoreflect.MethodDescriptor)) {
	services := shoalv1.File_shoal_v1_shoal_proto.Services()
	for i := range services.Len() {
		for j := range services.Get(i).Methods().Len() {
			m := services.Get(i).Methods().Get(j)
			fn("/"+string(services.Get(i).FullName())+"/"+string(m.Name()), m)
		}
	}
}

// reach adds the fields of a message, and of those in it.
func reach(m protoreflect.MessageDescriptor, into map[protoreflect.FullName]protoreflect.FieldDescriptor) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		inner := f.Message()
		if f.IsMap() {
			inner = f.MapValue().Message()
		}
		known := into[f.FullName()] != nil
		if into[f.FullName()] = f; inner != nil && !known {
			reach(inner, into)
		}
	}
}

func TestEveryField(t *testing.T) {
	all := map[protoreflect.FullName]protoreflect.FieldDescriptor{}
	reach((*shoalv1.ServiceSpec)(nil).ProtoReflect().Descriptor(), all)
	reach((*shoalv1.CreateNetworkRequest)(nil).ProtoReflect().Descriptor(), all)
	for name, f := range all {
		if _, ok := ClassOf(f); !ok {
			t.Errorf("nobody has said who may set and see %s: add it to fields.go", name)
		}
	}
	if len(all) != len(classes) {
		t.Errorf("fields.go has %d fields, and the specifications %d", len(classes), len(all))
	}
}

// TestReviewedFields fails for a new field of a call that others than admins may make.
func TestReviewedFields(t *testing.T) {
	const file = "testdata/reviewed.txt"
	all := map[protoreflect.FullName]protoreflect.FieldDescriptor{}
	eachMethod(func(path string, m protoreflect.MethodDescriptor) {
		if role := calls.Of(path).Role; role == spec.RoleView || role == spec.RoleDeploy {
			reach(m.Input(), all)
			reach(m.Output(), all)
		}
	})
	var names []string
	for name, f := range all {
		if _, ok := ClassOf(f); !ok {
			names = append(names, strings.TrimPrefix(string(name), "shoal.v1."))
		}
	}
	slices.Sort(names)
	if os.Getenv("SHOAL_UPDATE") != "" {
		if err := os.WriteFile(file, []byte(strings.Join(names, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	reviewed := strings.Fields(string(b))
	for _, name := range names {
		if !slices.Contains(reviewed, name) {
			t.Errorf("%s is new: hide it in fields.go or check it in internal/feature/users/onleader/rights if it needs that, and "+
				"then run this test with SHOAL_UPDATE=1", name)
		}
	}
}

func TestHide(t *testing.T) {
	const task = `{env: "KEY=SECRET" command: "ARGUMENT" container {image: "web" registry_auth: "SECRET"
		mounts {driver_opts {key: "o" value: "SECRET"}}}}`
	const service = `{name: "web" docker: "SECRET" task ` + task + `}`
	for text, m := range map[string]proto.Message{
		`services {spec ` + service + ` previous_spec ` + service + ` canary {spec ` + service + `}
			update_status {message: "unhealthy: exit status 1: SECRET"}}`: &shoalv1.ListServicesResponse{},
		`tasks {task {docker: "SECRET" spec ` + task + `} checks {output: "SECRET"}}`: &shoalv1.LocalTasksResponse{},
		`blobs {name: "web" data: "SECRET"}`:                                          &shoalv1.ListBlobsResponse{},
		`volumes {name: "web" options {key: "o" value: "SECRET"}}`:                    &shoalv1.VolumeListResponse{},
		`name: "web" action: "exec_create: psql SECRET"`:                              &shoalv1.Event{},
		`config: '{"os":"web","config":{"Env":["A=SECRET"]},"history":["SECRET"]}'`:   &shoalv1.ImageInspectResponse{},
	} {
		if err := prototext.Unmarshal([]byte(text), m); err != nil {
			t.Fatal(err)
		}
		own := proto.Clone(m)
		if Hide(own, Viewable, func(proto.Message) bool { return true }); !proto.Equal(own, m) {
			t.Errorf("its owner sees %v of %v", own, m)
		}
		Hide(m, Viewable, nil)
		got := prototext.Format(m)
		if strings.Contains(got, "SECRET") || !strings.Contains(got, "web") ||
			strings.Contains(text, "KEY=") != strings.Contains(got, "KEY="+Hidden) {
			t.Errorf("the role view sees %s", got)
		}
		if Hide(m, Discovery, nil); strings.Contains(prototext.Format(m), "ARGUMENT") {
			t.Errorf("a read-only API shows %v", m)
		}
	}
}

func TestImageNames(t *testing.T) {
	r := &shoalv1.ImageRights{
		Stacks: []string{"shop", "pr-*"}, OtherStacks: []string{"shop-admin", "blog", "shop-qa-*"}, Granted: []string{"tools/*"},
		InUse: []string{"docker.io/shop/base:1", "docker.io/tools/base:1"},
	}
	for name, want := range map[string]bool{
		"shop": true, "shop/web:1": true, "shop-web": true, "example.com/shop/web": true, "tools/psql:16": true,
		"pr-12/web": true, "pr-12-web": true, "shop-qa-1/web": false, "tools/base:1": false,
		"nginx": false, "shopping": false, "shop-admin/web": false, "blog/shop": false, "shop/base:1": false,
		"example.com/blog/shop/web": false, "shop/web@sha256:" + strings.Repeat("0", 64): false, "": false,
	} {
		if err := MayName(r, name); (err == nil) != want {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestUnreadableActorIsNoRoot(t *testing.T) {
	h := http.Header{}
	for _, a := range []Actor{{}, {User: "u", Key: "k", Name: "é", Source: "::1", Via: ViaPage}} {
		if a.Set(h); Of(h) != a {
			t.Errorf("got %v, want %v", Of(h), a)
		}
	}
	if (Actor{User: "u", Name: "\xff"}).Set(h); Of(h).User == "" {
		t.Error("an actor that can't be written has root's rights")
	}
}
