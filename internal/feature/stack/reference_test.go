package stack

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/docker/cli/cli/compose/convert"
	"github.com/docker/cli/cli/compose/loader"
	dockertypes "github.com/docker/cli/cli/compose/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/sirupsen/logrus"
)

func init() { logrus.SetOutput(io.Discard) } // the warnings of Docker's loader

// everything is an engine that has each secret and config that it is asked for.
type everything struct{ client.APIClient }

func (everything) SecretList(_ context.Context, o client.SecretListOptions) (out client.SecretListResult, _ error) {
	for name := range o.Filters["name"] {
		out.Items = append(out.Items, swarm.Secret{ID: "x",
			Spec: swarm.SecretSpec{Annotations: swarm.Annotations{Name: name}}})
	}
	return out, nil
}

func (everything) ConfigList(_ context.Context, o client.ConfigListOptions) (out client.ConfigListResult, _ error) {
	for name := range o.Filters["name"] {
		out.Items = append(out.Items, swarm.Config{ID: "x",
			Spec: swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}}})
	}
	return out, nil
}

// byDocker returns what the packages behind 'docker stack deploy' make of files.
func byDocker(ctx context.Context, o Options) (out posted, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	details := dockertypes.ConfigDetails{WorkingDir: filepath.Dir(o.Files[0]), Environment: o.Env}
	for _, name := range o.Files {
		b, err := os.ReadFile(name)
		if err != nil {
			return out, err
		}
		model, err := loader.ParseYAML(b)
		if err != nil {
			return out, err
		}
		details.ConfigFiles = append(details.ConfigFiles, dockertypes.ConfigFile{Filename: name, Config: model})
	}
	config, err := loader.Load(details)
	if err != nil {
		return out, err
	}
	if len(config.Services) == 0 {
		return out, errors.New("no services")
	}
	ns, used := convert.NewNamespace("shop"), map[string]struct{}{}
	for _, s := range config.Services {
		if s.Image == "" {
			return out, errors.New("no image")
		}
		if len(s.Networks) == 0 {
			used["default"] = struct{}{}
		}
		for name := range s.Networks {
			used[name] = struct{}{}
		}
	}
	networks, _ := convert.Networks(ns, config.Networks, used)
	for name, n := range networks {
		out.Networks = append(out.Networks, network.CreateRequest{Name: name, Driver: cmp.Or(n.Driver, "overlay"),
			IPAM: n.IPAM, Internal: n.Internal, Attachable: n.Attachable, Options: n.Options, Labels: n.Labels})
	}
	if out.Secrets, err = convert.Secrets(ns, config.Secrets); err != nil {
		return out, err
	}
	if out.Configs, err = convert.Configs(ns, config.Configs); err != nil {
		return out, err
	}
	services, err := convert.Services(ctx, ns, config, everything{})
	out.Services = slices.Collect(maps.Values(services))
	out.fitNetworks()
	return out, err
}

// byShoal returns what Load makes of files.
func byShoal(ctx context.Context, o Options) (posted, error) {
	f, err := Load(ctx, o)
	if err != nil {
		return posted{}, err
	}
	objects, err := f.Objects("shop")
	if err != nil {
		return posted{}, err
	}
	return postedOf(objects), nil
}

// text returns what is posted in a form that can be compared. It leaves out the differences that an engine
// ignores, and the documented extra keys.
func (p posted) text() string {
	p.sort()
	for _, n := range p.Networks {
		if n.IPAM != nil {
			n.IPAM.Config = slices.DeleteFunc(n.IPAM.Config, func(c network.IPAMConfig) bool { return !c.Subnet.IsValid() })
		}
	}
	for _, s := range p.Services {
		c := s.TaskTemplate.ContainerSpec
		c.Image, c.OomScoreAdj = tagged(c.Image), 0 // Docker's client adds the tag
		c.Hosts = slices.DeleteFunc(c.Hosts, func(h string) bool { return len(strings.Fields(h)) < 2 })
		if d := c.DNSConfig; d != nil && len(d.Nameservers)+len(d.Search) == 0 {
			c.DNSConfig = nil
		}
		// Docker's order of two targets of one secret is random.
		slices.SortFunc(c.Secrets, func(a, b *swarm.SecretReference) int {
			return cmp.Or(cmp.Compare(a.SecretName, b.SecretName), cmp.Compare(a.File.Name, b.File.Name))
		})
		slices.SortFunc(c.Configs, func(a, b *swarm.ConfigReference) int {
			return cmp.Or(cmp.Compare(a.ConfigName, b.ConfigName), cmp.Compare(a.File.Name, b.File.Name))
		})
		for _, r := range c.Secrets {
			r.SecretID = ""
		}
		for _, r := range c.Configs {
			r.ConfigID = ""
		}
		for i, m := range c.Mounts {
			if m.BindOptions != nil && *m.BindOptions == (mount.BindOptions{}) {
				c.Mounts[i].BindOptions = nil
			}
			if m.TmpfsOptions != nil {
				m.TmpfsOptions.Mode = 0
			}
		}
	}
	b, err := json.MarshalIndent(p, "", " ")
	if err != nil {
		return err.Error()
	}
	return strings.NewReplacer(": []", ": null", ": {}", ": null").Replace(string(b))
}

var folder = flag.String("files", "testdata", "the folder whose stack files TestFilesAsDockersLoader compares")

// TestFilesAsDockersLoader compares both loaders on each file of a folder that Docker accepts.
func TestFilesAsDockersLoader(t *testing.T) {
	for k, v := range shell {
		t.Setenv(k, v) // Docker's loader reads env_file with the variables of the process
	}
	dir, err := filepath.Abs(*folder)
	if err != nil {
		t.Fatal(err)
	}
	compared := 0
	err = filepath.WalkDir(dir, func(path string, _ os.DirEntry, err error) error {
		if ext := filepath.Ext(path); err != nil || ext != ".yml" && ext != ".yaml" {
			return err
		}
		o := Options{Files: []string{path}, Env: shell}
		want, err := byDocker(t.Context(), o)
		if err != nil {
			t.Logf("%s: Docker refuses it: %.200s", path, err)
			return nil
		}
		compared++
		got, err := byShoal(t.Context(), o)
		if g, w := got.text(), want.text(); err != nil || g != w {
			t.Errorf("%s: %v\n%s", path, err, firstDifference(g, w))
		}
		return nil
	})
	if t.Logf("compared %d files", compared); err != nil || compared < 20 {
		t.Errorf("want 20 files or more: %v", err)
	}
}
