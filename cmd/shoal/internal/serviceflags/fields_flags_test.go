package serviceflags_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/docker/cli/cli/config"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/serviceflags"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

const flagsDir = "cmd/shoal/internal/serviceflags"

// flagSamples has values for the flags that accept neither a plain value nor a word of their help. A sample for NAME
// is also one for NAME-add.
var flagSamples = map[string][]string{
	"route": {"http://a.test/path:7,compress,without=allow", "b.test:7,secret=pw", "c.test:7,issuer=cluster", "d.test:7,challenge=dns"},
	"mount": {
		"type=bind,source=/from,target=/to,readonly,bind-propagation=rslave,bind-recursive=writable",
		"source=vol,target=/v,volume-nocopy,volume-driver=local,volume-label=a=b,volume-subpath=sub," +
			"volume-opt=type=tmpfs,volume-opt=device=tmpfs",
		"type=tmpfs,target=/t,tmpfs-size=1m,tmpfs-mode=700",
	},
	"tmpfs":   {"/t:noexec"},
	"publish": {"published=53,target=54,protocol=udp,mode=host,addr=192.0.2.7", "target=80,nat=true", "public:443:8443"},
	"network": {"name=other,alias=www,ip=192.0.2.7"},
	"secret":  {"source=pw,target=file,uid=7,gid=8,mode=0400"},
	"config":  {"source=site,target=/file,uid=7,gid=8,mode=0400"},
	"log-opt": {
		"max-size=7m", "max-file=7", "tag=x", "labels=a", "env=A", "syslog-address=udp://h", "syslog-facility=mail",
		"syslog-format=rfc5424",
	},
	"security-opt":   {"no-new-privileges"},
	"ulimit":         {"nofile=7:8"},
	"sysctl":         {"net.core.somaxconn=7"},
	"host":           {"db:192.0.2.7"},
	"placement-pref": {"spread=node.labels.zone"},
	"attach":         {"label=other"},
	"backend":        {"192.0.2.8:7"},
	"image":          {"r.test/other"},
}

// bases are the command lines of 'svc create' that a flag is added to, until one accepts it.
var bases = [][]string{
	strings.Fields("--name web --network app --mount source=data,target=/data r.test/web"),
	strings.Fields("--name web --network app --mode replicated-job r.test/web"),
	strings.Fields("--name web --network app --attach label=web"),
	strings.Fields("--name web --network app --backend 192.0.2.7:7"),
	strings.Fields("--name web --log-driver syslog r.test/web"),
	strings.Fields("--name web --log-driver journald r.test/web"),
	strings.Fields("--name web --single-writer r.test/web"),
	strings.Fields("--name web --schedule @daily r.test/web"),
}

// TestMain keeps the user's logins from the tests, and gives them one for the registry r.test.
func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "logins")
	if err == nil {
		defer os.RemoveAll(dir)
		const logins = `{"auths": {"r.test": {"auth": "YTpi"}}}`
		err = os.WriteFile(filepath.Join(dir, config.ConfigFileName), []byte(logins), 0o600)
	}
	if err != nil {
		panic(err)
	}
	config.SetDir(dir)
	m.Run()
}

// linkTargets answers as managers that have every service, on the network app.
type linkTargets struct{ rpc.ControlClient }

func (linkTargets) ListNetworks(context.Context, *shoalv1.ListNetworksRequest) (*shoalv1.ListNetworksResponse, error) {
	return &shoalv1.ListNetworksResponse{Networks: []*shoalv1.Network{{Id: "app"}}}, nil
}

func (linkTargets) ListServices(_ context.Context, req *shoalv1.ListServicesRequest) (*shoalv1.ListServicesResponse, error) {
	s := &shoalv1.ServiceSpec{Name: req.Refs[0], Networks: []*shoalv1.NetworkAttachment{{Network: "app"}}}
	return &shoalv1.ListServicesResponse{Services: []*shoalv1.Service{{Spec: s}}}, nil
}

func declared(command serviceflags.Command) (*cobra.Command, *serviceflags.Flags) {
	cmd := &cobra.Command{}
	return cmd, serviceflags.Add(cmd, command, func() *client.Client { return &client.Client{Control: linkTargets{}} })
}

// accepted returns a spec as the managers read it, or why they refuse it.
func accepted(w *shoalv1.ServiceSpec) (spec.ServiceSpec, error) {
	s, err := api.ToServiceSpec(w)
	if err != nil {
		return s, err
	}
	return s, s.Validate()
}

// create returns the spec that 'svc create' sends.
func create(line []string) (spec.ServiceSpec, error) {
	cmd, flags := declared(serviceflags.Create)
	if err := cmd.ParseFlags(line); err != nil {
		return spec.ServiceSpec{}, err
	}
	w, err := flags.Service(cmd.Flags().Args())
	if err != nil {
		return spec.ServiceSpec{}, err
	}
	return accepted(w)
}

// update returns the spec that 'svc update' sends.
func update(t *testing.T, was spec.ServiceSpec, line []string) (spec.ServiceSpec, error) {
	cmd, flags := declared(serviceflags.Update)
	if strings.HasPrefix(line[0], "--image=") {
		line = append(line, "--no-resolve-image")
	}
	if err := cmd.ParseFlags(line); err != nil {
		return was, err
	}
	edit := client.EditService(&shoalv1.Service{Spec: api.ServiceSpec(was.Clone())})
	if _, err := flags.Update(t.Context(), edit, cmd.Flags().Args()); err != nil {
		return was, err
	}
	return accepted(edit.Spec)
}

func createExamples(t *testing.T) []example {
	out := flagExamples(t, serviceflags.Create, func(base []string, flag string) (spec.ServiceSpec, error) {
		return create(append(slices.Clip(base), flag))
	})
	before, err := create(strings.Fields("--name web other"))
	after, second := create(strings.Fields("--name web nginx serve"))
	if err := errors.Join(err, second); err != nil {
		t.Fatal(err)
	}
	return append(out, example{"image", "nginx", before, after}) // the arguments count as flags
}

func updateExamples(t *testing.T) []example {
	return flagExamples(t, serviceflags.Update, func(base []string, flag string) (spec.ServiceSpec, error) {
		was, err := create(base)
		if err != nil {
			return was, err
		}
		return update(t, was, []string{flag})
	})
}

// flagExamples tries each flag of a command with values, and returns what those do that change a service.
func flagExamples(t *testing.T, command serviceflags.Command,
	apply func(base []string, flag string) (spec.ServiceSpec, error),
) (out []example) {
	var specs []spec.ServiceSpec
	for _, base := range bases {
		s, err := create(base)
		if err != nil {
			t.Fatalf("svc create %s: %v", base, err)
		}
		specs = append(specs, s)
	}
	cmd, _ := declared(command)
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		const enough = 3 // one of them differs from Shoal's default and from Swarm's
		found := 0
		all := flag.Name == "log-opt" || strings.HasPrefix(flag.Name, "route") // each value sets another field, and some need a driver
		for i := 0; i < len(bases) && (found == 0 || all); i++ {
			for _, value := range valuesFor(flag) {
				after, err := apply(bases[i], "--"+flag.Name+"="+value)
				if err != nil || reflect.DeepEqual(after, specs[i]) {
					continue
				}
				out = append(out, example{flag.Name, value, specs[i], after})
				if found++; found == enough && !all {
					break
				}
			}
		}
	})
	return out
}

// valuesFor returns the values that a flag is tried with.
func valuesFor(flag *pflag.Flag) []string {
	if samples := flagSamples[strings.TrimSuffix(flag.Name, "-add")]; samples != nil {
		return samples
	}
	switch kind := flag.Value.Type(); {
	case strings.HasSuffix(flag.Name, "-rm"), strings.HasSuffix(flag.Name, "-file"):
		return nil // another flag sets the same field
	case kind == "bool":
		return []string{"true"}
	case kind == "duration":
		return []string{"7s"}
	case !strings.HasPrefix(kind, "string"):
		return []string{"7", "0.5", "1"}
	}
	words := strings.FieldsFunc(flag.Usage, func(r rune) bool { return strings.ContainsRune(" ,;()[]", r) })
	for i, w := range words {
		words[i] = strings.TrimRight(w, ":.")
	}
	return append([]string{"word", "key=7", "/path", "7", "64m", "192.0.2.7", "node.role==worker"}, words...)
}

func checkFlag(f field, command string, examples []example) string {
	if anySets(examples, f) {
		return ""
	}
	return fmt.Sprintf("no flag of 'svc %s' sets it: add an entry to the file of its topic in %s.\n"+
		"\tIf it has one, run 'make generate', and name a valid value in the flag's help or in flagSamples.",
		command, flagsDir)
}
