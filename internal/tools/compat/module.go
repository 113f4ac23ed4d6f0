package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/zip"
)

// installable returns the reasons why "go install PATH@VERSION" would fail for a command of the tree.
func (t *tree) installable(command string) error {
	return errors.Join(t.checkGoMod(), t.checkZip(command))
}

func (t *tree) checkGoMod() error {
	data, err := os.ReadFile(filepath.Join(t.dir, "go.mod"))
	if err != nil {
		return err
	}
	mod, err := modfile.Parse("go.mod", data, nil)
	if err != nil {
		return err
	}
	if len(mod.Replace)+len(mod.Exclude) > 0 {
		return errors.New("go.mod has a replace or exclude directive, which go install refuses: " +
			"require versions that work without it")
	}
	return nil
}

// checkZip checks that the go command can make a module zip of git's files, and that the zip has all that command
// is built from. Files that can still be added to git count, too.
func (t *tree) checkZip(command string) error {
	out, err := t.run(nil, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--deduplicate")
	if err != nil {
		return err
	}
	var files []zip.File
	for path := range strings.SplitSeq(strings.TrimSuffix(string(out), "\x00"), "\x00") {
		f := zipFile{t.dir, strings.TrimSuffix(path, "/")} // a nested repository ends in a slash
		if _, err := f.Lstat(); !errors.Is(err, fs.ErrNotExist) {
			files = append(files, f)
		}
	}
	checked, err := zip.CheckFiles(files)
	if err != nil {
		return fmt.Errorf("the go command can't make a zip of the module: rename or remove files: %w", err)
	}
	pkgs, err := t.list("linux/amd64", command)
	if err != nil {
		return err
	}
	var errs []error
	for _, p := range pkgs {
		if p.Error != nil {
			errs = append(errs, errors.New(p.Error.Err))
		}
		if !p.ours() {
			continue
		}
		for _, name := range slices.Concat(p.GoFiles, p.SFiles, p.EmbedFiles) {
			path := strings.TrimPrefix(p.ImportPath+"/"+name, p.Module.Path+"/")
			if !slices.Contains(checked.Valid, path) {
				errs = append(errs, fmt.Errorf("%s needs %s, which is missing from the module's zip: "+
					"commit it as a regular file", command, path))
			}
		}
	}
	return errors.Join(errs...)
}

// zipFile is a file of a tree as a zip.File.
type zipFile struct{ dir, path string }

func (f zipFile) Path() string                 { return f.path }
func (f zipFile) Lstat() (fs.FileInfo, error)  { return os.Lstat(filepath.Join(f.dir, f.path)) }
func (f zipFile) Open() (io.ReadCloser, error) { return os.Open(filepath.Join(f.dir, f.path)) }
