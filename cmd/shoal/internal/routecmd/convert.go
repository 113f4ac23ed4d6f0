package routecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/base/textfile"
	"github.com/shoalnet/shoal/internal/feature/routes/traefik"
	"github.com/shoalnet/shoal/internal/feature/stack"
)

func convert(c *cli.Env) *cobra.Command {
	var files, shared, entrypoints []string
	cmd := &cobra.Command{
		Use: "convert -c FILE", Short: "Print the routes that equal a stack file's Traefik labels", Args: cli.Exactly(0),
		Long: `Convert prints a stack file with routes, to deploy together with the original one. It names
each label and setting that it can't express, and then exits with status 1. It leaves out a
route that would be more open than Traefik. It needs no cluster.

It also reads Traefik's own service if the files have it, and the files that this mounts.

Variables are filled in as for a deploy. Those that are unset stay variables.`,
		Example: `  shoal route convert -c shop.yml > routes.yml
  shoal route convert -c shop.yml --with traefik.yml --with middlewares.yml > routes.yml
  shoal stack deploy -c shop.yml -c routes.yml shop`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			in, vars, err := readLabels(cmd.Context(), c, files, shared)
			if err != nil {
				return err
			}
			in.Entrypoints = map[string]bool{}
			for _, text := range entrypoints {
				name, kind, _ := strings.Cut(strings.ToLower(text), "=")
				if in.Entrypoints[name] = kind == "https"; kind != "https" && kind != "http" {
					return cli.UsageError(cmd, fmt.Errorf("--entrypoint %q: use NAME=http or NAME=https", text))
				}
			}
			return printRoutes(c, traefik.Convert(in), vars)
		},
	}
	f := cmd.Flags()
	f.StringSliceVarP(&files, "compose-file", "c", nil,
		"path to a stack file, or - for standard input (repeatable; later files override earlier ones)")
	f.StringSliceVar(&shared, "with", nil,
		"another stack file, or a YAML or TOML file of Traefik, with its own settings, middlewares or TLS options (repeatable)")
	f.StringSliceVar(&entrypoints, "entrypoint", nil,
		"NAME=http or NAME=https, for an entrypoint of port 80 or 443 with an unusual name (repeatable)")
	return cmd
}

func readLabels(ctx context.Context, c *cli.Env, files, shared []string) (in traefik.Input, vars *traefik.Variables, err error) {
	logrus.SetOutput(io.Discard) // the library's own warnings
	addStack := func(files []string, foreign bool) error {
		f, err := stack.Load(ctx, stack.Options{Files: files, Stdin: c.In, Raw: true, Only: traefik.Needs})
		if err != nil {
			return err
		}
		dir := filepath.Dir(files[0])
		if vars == nil {
			vars, err = variables(filepath.Join(dir, ".env"))
		}
		text, unwritten := f.Config()
		if err := cmp.Or(err, unwritten); err != nil {
			return err
		}
		return in.AddStack(text, dir, vars, foreign)
	}
	if err := addStack(files, false); err != nil {
		return in, nil, err
	}
	for _, path := range shared {
		texts, err := readConfigs(path)
		for _, name := range slices.Sorted(maps.Keys(texts)) {
			isStack, failed := in.AddFile(name, texts[name])
			if isStack {
				failed = addStack([]string{name}, true)
			}
			err = cmp.Or(err, failed)
		}
		if err != nil {
			return in, nil, fmt.Errorf("--with %s: %w", path, err)
		}
	}
	in.ReadProxy(readConfigs)
	return in, vars, nil
}

// Limits of Traefik's files.
const (
	maxShared = 4 << 20 // bytes of one
	maxListed = 10000   // entries below a directory
)

// readConfigs is a traefik.ReadFunc.
func readConfigs(root string) (map[string]string, error) {
	texts, listed := map[string]string{}, 0
	info, err := os.Stat(root)
	if err == nil && !info.IsDir() {
		texts[root], err = readText(root)
		return texts, err
	}
	if err != nil {
		return nil, err
	}
	err = fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		if listed++; listed > maxListed {
			return fmt.Errorf("%s has more than %d files, which is the limit", root, maxListed)
		}
		if path := filepath.Join(root, name); err == nil && !d.IsDir() && traefik.IsConfig(name) {
			texts[path], err = readText(path)
		}
		return err
	})
	return texts, err
}

func readText(path string) (string, error) {
	data, err := readUpTo(path, maxShared+1)
	if err != nil {
		return "", err
	}
	if len(data) > maxShared {
		return "", fmt.Errorf("%s has more than %d MiB, which is the limit", path, maxShared>>20)
	}
	return textfile.Decode(data), nil
}

// variables returns the shell's variables, and those of a file .env that it lacks.
func variables(dotEnv string) (*traefik.Variables, error) {
	text, err := readText(dotEnv)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := textfile.CheckEntries(dotEnv, text); err != nil {
		return nil, err
	}
	values, err := dotenv.ParseWithLookup(strings.NewReader(text), os.LookupEnv)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dotEnv, err)
	}
	for _, pair := range os.Environ() {
		name, value, _ := strings.Cut(pair, "=")
		values[name] = value
	}
	return &traefik.Variables{Values: values}, nil
}

func printRoutes(c *cli.Env, r traefik.Result, vars *traefik.Variables) error {
	r.CheckLogins()
	text, err := r.StackFile(vars)
	if err != nil {
		return err
	}
	if _, err := c.Data().Write(text); err != nil {
		return err
	}
	for _, note := range r.Notes {
		fmt.Fprintln(c.Err, "note:", vars.Restore(note.String()))
	}
	if len(r.Routes)+len(r.Problems)+len(r.Notes) == 0 {
		fmt.Fprintln(c.Err, "note: no service has a router of Traefik that needs a route")
	}
	for _, problem := range r.Problems {
		fmt.Fprintln(c.Err, "warning:", vars.Restore(problem.String()))
	}
	if len(r.Problems) > 0 {
		return errors.New("the routes don't equal all labels: see the warnings, and complete them by hand")
	}
	return nil
}
