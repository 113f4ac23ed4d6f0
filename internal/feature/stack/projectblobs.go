package stack

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/base/conceal"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// This file turns the files of a project into configs and secrets.

// A directory is sent if it has at most so much.
const (
	maxSentFiles = 100
	maxSentBytes = 4 << 20
)

// sentFile is a file of the project with its place in the container.
type sentFile struct {
	Blob
	target string
	mode   os.FileMode
}

// send gives a container the files of a mount, and reports whether it could. That is so for files of the project which no
// service changes, and whose owner doesn't matter. all are the container's mounts.
func (o *Objects) send(c *swarm.ContainerSpec, m *localMount, all []mount.Mount) bool {
	inside := func(other mount.Mount) bool { return strings.HasPrefix(other.Target, path.Clean(m.Target)+"/") }
	if !m.shipped || slices.ContainsFunc(all, inside) {
		return false
	}
	files, err := o.filesOf(m)
	if err != nil || len(files) == 0 {
		return false
	}
	if m.info.IsDir() { // as the mount would, it hides what the image has there
		c.Mounts = append(c.Mounts, mount.Mount{Type: mount.TypeTmpfs, Target: m.Target, ReadOnly: true, TmpfsOptions: &mount.TmpfsOptions{Mode: 0o755}})
	}
	for _, f := range files {
		if !slices.ContainsFunc(o.Blobs, func(other Blob) bool { return other.Name == f.Name }) {
			o.Blobs = append(o.Blobs, f.Blob)
		}
		file := swarm.SecretReferenceFileTarget{Name: f.target, UID: "0", GID: "0", Mode: f.mode&0o111 | 0o444}
		if f.Kind == spec.KindSecret {
			c.Secrets = append(c.Secrets, &swarm.SecretReference{File: &file, SecretName: f.Name})
		} else {
			c.Configs = append(c.Configs, &swarm.ConfigReference{File: new(swarm.ConfigReferenceFileTarget(file)), ConfigName: f.Name})
		}
	}
	return true
}

var errNotSent = errors.New("it can't be sent")

// filesOf returns the files of a mount's source, or an error if one of them can't be sent.
func (o *Objects) filesOf(m *localMount) (files []sentFile, _ error) {
	root, total := m.Source, 0
	if m.info.IsDir() {
		root += string(filepath.Separator) // it may be a link
	}
	err := filepath.WalkDir(root, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		f, err := o.fileAt(name)
		relative, _ := filepath.Rel(m.Source, name) // it is below
		f.target = path.Join(m.Target, filepath.ToSlash(relative))
		files, total = append(files, f), total+len(f.Data)
		if len(files) > maxSentFiles || total > maxSentBytes {
			return errNotSent
		}
		return err
	})
	return files, err
}

var notInBlobNameRE = regexp.MustCompile(`[^A-Za-z0-9_.-]`)

// fileAt returns the config for a file, or the secret if it seems to be one.
func (o *Objects) fileAt(name string) (f sentFile, _ error) {
	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o004 == 0 {
		return f, errNotSent
	}
	data, err := reader.ReadFile(name)
	if err != nil {
		return f, err
	}
	f.Blob, f.mode = Blob{Kind: spec.KindConfig, Labels: stackLabels(o.Stack, nil), Data: data}, info.Mode().Perm()
	base := filepath.Base(name)
	if bytes.Contains(data, []byte("PRIVATE KEY")) || conceal.IsSecret(base) || filepath.Ext(base) == ".env" {
		f.Kind = spec.KindSecret
	}
	if len(data) == 0 { // a config can't be empty, but its template can give nothing
		f.Data, f.Template = []byte(`{{""}}`), "golang"
	}
	// The name is the same from each copy of the project.
	relative, _ := filepath.Rel(o.file.Project.WorkingDir, name) // both are absolute
	sum := sha256.Sum256([]byte(o.Stack + "/" + filepath.ToSlash(relative)))
	f.Name = fmt.Sprintf("%.55s-%x", o.Stack+"_"+notInBlobNameRE.ReplaceAllString(base, "-"), sum[:4])
	return f, api.ToBlob(f.message()).Validate()
}
