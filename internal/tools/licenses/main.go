// Licenses lists the modules in a binary of Shoal with their licences, for the packages.
//
//	licenses BINARY LIST TEXTS
//
// It writes the file LIST, with one line for each module: its path, its version and the SPDX names of its licences.
// TEXTS gets the licences and notices themselves, which must accompany the binary. It fails for a module whose licence
// it can't find, or doesn't know to be compatible with Shoal's.
package main

import (
	"bytes"
	"cmp"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/google/licensecheck"
)

// module is a library in the binary.
type module struct {
	path, version string
	files         fs.FS
}

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: licenses BINARY LIST TEXTS")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, "licenses:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, binary, listFile, textsFile string) error {
	modules, err := modulesOf(ctx, binary)
	if err != nil {
		return err
	}
	var list, texts bytes.Buffer
	var errs []error
	add := func(path, version, text string) {
		names, err := identify(text)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s %s: %w", path, version, err))
		}
		fmt.Fprintf(&list, "%s\t%s\t%s\n", path, version, strings.Join(names, ", "))
		fmt.Fprintf(&texts, "==== %s %s\n\n%s\n\n", path, version, strings.TrimSpace(text))
	}
	for _, m := range modules {
		text, err := notices(m.files)
		if err != nil {
			return fmt.Errorf("read the licence of %s: %w", m.path, err)
		}
		add(m.path, m.version, text)
	}
	version, text, err := preact(os.DirFS("internal/feature/ui"))
	if err != nil {
		return err
	}
	add("preact", version, text)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(listFile, list.Bytes(), 0o644), os.WriteFile(textsFile, texts.Bytes(), 0o644))
}

// modulesOf returns Go's standard library and the modules that a binary was linked from.
func modulesOf(ctx context.Context, binary string) ([]module, error) {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	root, err := goLines(ctx, "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	args := []string{"list", "-m", "-f", "{{.Dir}}"}
	for _, dep := range info.Deps {
		args = append(args, dep.Path)
	}
	dirs, err := goLines(ctx, args...)
	if err != nil {
		return nil, err
	}
	if len(dirs) != len(info.Deps) || slices.Contains(dirs, "") {
		return nil, fmt.Errorf("the module cache lacks modules of %s: run 'go mod download'", binary)
	}
	modules := []module{{"go", info.GoVersion, os.DirFS(root[0])}}
	for i, dep := range info.Deps {
		modules = append(modules, module{dep.Path, cmp.Or(dep.Replace, dep).Version, os.DirFS(dirs[i])})
	}
	return modules, nil
}

func goLines(ctx context.Context, args ...string) ([]string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w", args[0], err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\n"), "\n"), nil
}

var (
	noticeFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice)([-.].*)?$`)
	// A binary has neither a module's Go source about licences, nor its documentation.
	notShipped = regexp.MustCompile(`\.(go|docs)$`)
)

// notices returns the licences and notices at the top of a module.
func notices(files fs.FS) (string, error) {
	entries, err := fs.ReadDir(files, ".")
	if err != nil {
		return "", err
	}
	var texts []string
	for _, e := range entries {
		if e.IsDir() || !noticeFile.MatchString(e.Name()) || notShipped.MatchString(e.Name()) {
			continue
		}
		text, err := fs.ReadFile(files, e.Name())
		if err != nil {
			return "", err
		}
		texts = append(texts, string(text))
	}
	return strings.Join(texts, "\n"), nil
}

// preact returns the version and the licence of the web UI's only library. The bundle ends with that licence.
func preact(ui fs.FS) (version, text string, err error) {
	manifest, manifestErr := fs.ReadFile(ui, "web/package.json")
	bundle, bundleErr := fs.ReadFile(ui, "dist/app.js")
	if err := errors.Join(manifestErr, bundleErr); err != nil {
		return "", "", err
	}
	v := regexp.MustCompile(`"preact": "(.+)"`).FindSubmatch(manifest)
	t := regexp.MustCompile(`(?s)/\* Preact\n(.*)\*/`).FindSubmatch(bundle)
	if v == nil || t == nil {
		return "", "", errors.New("internal/feature/ui/web/package.json or internal/feature/ui/dist/app.js doesn't name Preact: run 'make ui'")
	}
	return string(v[1]), string(t[1]), nil
}

// compatible are the licences that allow a binary under the Apache License.
var compatible = []string{"Apache-2.0", "BSD-2-Clause", "BSD-3-Clause", "ISC", "MIT", "MPL-2.0"}

// identify returns the SPDX names of the licences in a text.
func identify(text string) ([]string, error) {
	var names []string
	for _, m := range licensecheck.Scan([]byte(text)).Match {
		if !slices.Contains(compatible, m.ID) {
			return nil, fmt.Errorf("its licence %s is not known to be compatible: replace the module, or list the licence in internal/tools/licenses", m.ID)
		}
		names = append(names, m.ID)
	}
	if len(names) == 0 {
		return nil, errors.New("found no licence: replace the module, or ask its authors for one")
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
