package serviceflags

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
)

// parsed returns the flags of a command after a command line, and the arguments.
func parsed(t *testing.T, command Command, line ...string) (*Flags, []string) {
	t.Helper()
	cmd := &cobra.Command{}
	f := Add(cmd, command, nil)
	if err := cmd.ParseFlags(line); err != nil {
		t.Fatal(err)
	}
	return f, cmd.Flags().Args()
}

// created returns the spec of 'svc create' with a command line.
func created(t *testing.T, line ...string) (*shoalv1.ServiceSpec, error) {
	t.Helper()
	f, args := parsed(t, Create, line...)
	return f.Service(args)
}

// updated returns a spec after 'svc update' with a command line, and whether that asks for a change.
func updated(t *testing.T, was *shoalv1.ServiceSpec, line string) (*shoalv1.ServiceSpec, bool, error) {
	t.Helper()
	f, args := parsed(t, Update, strings.Fields(line)...)
	edit := client.EditService(&shoalv1.Service{Spec: was})
	changed, err := f.Update(t.Context(), edit, args)
	return edit.Spec, changed, err
}

func mustCreate(t *testing.T, line string) *shoalv1.ServiceSpec {
	t.Helper()
	s, err := created(t, strings.Fields("--name web "+line+" nginx")...)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestUpdateGivesWhatCreateGives checks the order in which an update applies flags that touch the same field.
func TestUpdateGivesWhatCreateGives(t *testing.T) {
	file := t.TempDir() + "/pairs"
	if err := os.WriteFile(file, []byte("A=file\nB=file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ was, update, want string }{
		{"--dns 192.0.2.1,192.0.2.2", "--dns-add 192.0.2.3 --dns-rm 192.0.2.1", "--dns 192.0.2.2,192.0.2.3"},
		{"--constraint node.role==worker", "--constraint-add node.role==worker --constraint-rm node.role==worker",
			"--constraint node.role==worker"},
		{"-e A=old -e C=old", "--env-add A=flag --env-rm B --env-rm C --env-file " + file, "-e B=file -e A=flag"},
		{"-l A=old", "--label-add A=flag --label-rm B --label-file " + file, "-l A=file -l B=file"},
		{"--cap-drop NET_RAW", "--cap-add NET_RAW", "--cap-add NET_RAW"},
		{"--tmpfs /a", "--mount-add source=vol,target=/a --tmpfs-rm /a", "--mount source=vol,target=/a"},
		{"", "--tmpfs-add /a --tmpfs-rm /a", ""},
		{"--network name=a,alias=x", "--network-add name=b,alias=x --network-alias-rm x",
			"--network a --network name=b,alias=x"},
		{"--network a", "--network-alias-add x --network-add b", "--network a --network b --network-alias x"},
		{"--log-opt max-file=5", "--log-driver local", "--log-driver local"},
		{"", "--update-order start-first --mount-add source=vol,target=/a",
			"--update-order start-first --mount source=vol,target=/a"},
		{"", "--no-resolve-image --image nginx --read-only", "--read-only"},
	} {
		got, changed, err := updated(t, mustCreate(t, c.was), c.update)
		if want := mustCreate(t, c.want); err != nil || !changed || !proto.Equal(got, want) {
			t.Errorf("%q after %q: changed %t, %v\ngot  %v\nwant %v", c.update, c.was, changed, err, got, want)
		}
	}
}

func TestUpdateWithoutChange(t *testing.T) {
	was := mustCreate(t, "--limit-cpu 1 --health-cmd true")
	for line, want := range map[string]bool{
		"": false, "--force=false": false, "--with-registry-auth": false, "--limit-cpu 1": false,
		"--health-cmd true": false,
		"--force":           true, "--limit-cpu 2": true, "--replicas 1": true, "--env-rm MISSING": true, "-- sleep 1": true,
	} {
		if _, changed, err := updated(t, was, line); err != nil || changed != want {
			t.Errorf("%q: changed is %t (%v), want %t", line, changed, err, want)
		}
	}
}

func TestProgramAsImageOfAnUpdate(t *testing.T) {
	_, _, err := updated(t, mustCreate(t, ""), "--image /bin/true")
	if err == nil || !strings.HasSuffix(err.Error(), "write: shoal svc update web -- /bin/true") {
		t.Errorf("got %v, want a hint with svc update", err)
	}
}

func TestBothSpellingsOfHost(t *testing.T) {
	got := mustCreate(t, "--add-host a:192.0.2.1 --host b:192.0.2.2").Task.ExtraHosts
	if want := []string{"a:192.0.2.1", "b:192.0.2.2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAttachmentFlags(t *testing.T) {
	got := mustCreate(t, "--network a --network name=b,alias=x,alias=y,ip=10.0.0.9 "+
		"--network-alias all --vip 10.1.0.1").Networks
	if len(got) != 2 {
		t.Fatal(got)
	}
	if a, b := got[0], got[1]; a.Network != "a" || !slices.Equal(a.Addrs, []string{"10.1.0.1"}) || !slices.Equal(b.Aliases, []string{"all", "x", "y"}) || !slices.Equal(b.Addrs, []string{"10.0.0.9"}) {
		t.Errorf("%+v", got)
	}
	for _, bad := range []string{"alias=x", "name=a,colour=red", "name="} {
		if _, err := created(t, "--network", bad, "nginx"); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestEntrypointWords(t *testing.T) {
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	for in, want := range map[string][]string{
		"nginx -g 'daemon off;'": {"nginx", "-g", "daemon off;"}, `/my\ prog "a b"`: {"/my prog", "a b"}, "": {""}, " ": {""}, "/docker-entrypoint.sh": {"/docker-entrypoint.sh"},
	} {
		s, err := created(t, "--entrypoint", in, "nginx")
		if got := s.Task.Container.GetEntrypoint(); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v; want %q", in, got, err, want)
		}
		f, args := parsed(t, Run, "--entrypoint", in, "nginx") // run takes one program, as in Docker
		task, err := f.Task(args)
		if got := task.Spec.Container.GetEntrypoint(); err != nil || !slices.Equal(got, []string{in}) {
			t.Errorf("run: %q, %v; want %q", got, err, in)
		}
	}
	if _, err := entrypointWords("nginx -g 'daemon off;"); err == nil || !strings.Contains(err.Error(), "--entrypoint") {
		t.Errorf("an open quote: %v", err)
	}
}
