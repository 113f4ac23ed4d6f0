package stack

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
)

// Options say what to read.
type Options struct {
	Files []string          // paths; "-" is Stdin. Later ones change what earlier ones say
	Stdin io.Reader         // read once
	Env   map[string]string // variables of the user, which go before those of .env
	// Raw leaves variables as they are written. The file can then be shown, and not deployed.
	Raw bool
	// Only, with Raw, selects the keys to read by their paths. Others may then be wrong or unsupported.
	Only func(path []string) bool
	// Compose reads the files as Docker Compose does, and not as 'docker stack' does. Without Files, it reads the
	// project in the working directory.
	Compose bool
	// Name, with Compose, is the value of $COMPOSE_PROJECT_NAME. If it is empty, Compose's rules choose it.
	Name string
	// Build says that the services with the key build are going to be built: see [Objects.Build].
	Build bool
}

// File is what stack files say together.
type File struct {
	Project  *types.Project
	Notes    []reader.Note // keys without effect
	Warnings []string      // what else a user should know

	model     map[string]any // before it was bound to types
	sources   reader.Sources
	read      *reader.Stack
	compose   bool
	dependsOn map[string][]Dependency // by the names in the file
	entries   map[string]bool         // the variables of the deployed services, as NAME=VALUE
	mounted   map[string]bool         // the sources of their mounts
}

// Load reads stack files. An error names the file and the line.
//
// Load returns when its context ends. A read of a terminal or a pipe can't be cancelled, so that read goes on in
// the background until its input ends.
func Load(ctx context.Context, o Options) (*File, error) {
	type result struct {
		file *File
		err  error
	}
	done := make(chan result, 1)
	go func() {
		f, err := load(ctx, o)
		done <- result{f, err}
	}()
	select {
	case r := <-done:
		return r.file, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("interrupted while reading the stack files: %w", ctx.Err())
	}
}

func load(ctx context.Context, o Options) (*File, error) {
	keys := reader.Keys{Ignored: ignored, IgnoredBelow: ignoredBelow, Refused: refused}
	if o.Build {
		keys.Ignored = maps.Clone(ignored)
		delete(keys.Ignored, "build")
	}
	ro := reader.Options{Files: o.Files, Stdin: o.Stdin, Env: o.Env, Raw: o.Raw, Rewrite: rewriter(o.Compose)}
	if o.Compose {
		ro.Compose = &reader.Compose{Project: o.Name}
	}
	if o.Raw && o.Only != nil {
		ro.Only, keys.Refused = o.Only, nil
	}
	s, err := reader.Read(ctx, ro, keys)
	if err != nil {
		return nil, err
	}
	f := &File{Project: s.Project, Notes: s.Notes, Warnings: s.Warnings, model: s.Model, sources: s.Sources, read: s,
		compose: o.Compose}
	if o.Raw {
		return f, nil
	}
	if err := f.check(); err != nil {
		return nil, s.Hider.Error(err)
	}
	for i, w := range f.Warnings {
		f.Warnings[i] = s.Hider.Text(w)
	}
	return f, nil
}

// check fails for the lines that can't be obeyed, and warns of those whose loss does no harm.
func (f *File) check() (err error) {
	f.indexUses()
	if err := errors.Join(f.checkOwnKeys(), f.checkOwnLabels(), f.checkExtras(), f.checkGuards()); err != nil {
		return err
	}
	f.checkNetworks()
	f.warnOfBridges()
	f.dependsOn, err = f.dependencies()
	return err
}

func (f *File) warn(format string, args ...any) {
	f.Warnings = append(f.Warnings, fmt.Sprintf(format, args...))
}
