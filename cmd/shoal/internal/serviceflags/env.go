package serviceflags

import (
	"os"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/keyvalue"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// envSettings are about a task's environment variables. An update removes, then reads the files, then adds.
var envSettings = []setting{
	value[[]string]{
		name: "env-file", on: tasks | Exec, help: "read in a file of environment variables, one KEY=VALUE per line",
		update: variant{help: "add or update environment variables, read from a file", order: late},
		set: func(d *draft, files []string) error {
			lines, err := keyvalue.FileLines("--env-file", files)
			if err != nil {
				return err
			}
			return addEnv(d, lines)
		},
	},
	list{
		name: "env", short: "e", on: tasks | Exec,
		help: "set an environment variable, KEY=VALUE, or only KEY to use this shell's value (repeatable)",
		add:  variant{help: "add or update an environment variable, KEY=VALUE", order: late},
		rm: variant{
			help: "remove an environment variable by its key",
			offer: ofService(func(s *shoalv1.Service) (keys []string) {
				for _, e := range s.GetSpec().GetTask().GetEnv() {
					keys = append(keys, client.Key(e))
				}
				return keys
			}),
		},
		put: addEnv,
		remove: func(d *draft, keys []string) error {
			d.Spec.Task.Env = client.WithoutKeys(d.Spec.Task.Env, spec.Texts(keys))
			return nil
		},
	},
}

// addEnv adds variables. A KEY without a value gets this shell's, and is left out if the shell has none.
func addEnv(d *draft, vars []string) error {
	var env []string
	for _, e := range vars {
		if !strings.Contains(e, "=") {
			v, ok := os.LookupEnv(e)
			if !ok {
				continue
			}
			e += "=" + v
		}
		env = append(env, spec.Text(e))
	}
	if d.updating() {
		d.SetEnv(env)
	} else {
		d.Spec.Task.Env = append(d.Spec.Task.Env, env...)
	}
	return nil
}
