// Package archive sends a node only those layers of an archive of images that it lacks. It rewrites the archive as an OCI
// layout without the others.
package archive

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// maxDocument bounds a manifest or a configuration, in bytes.
const maxDocument = 16 << 20

// Archive is an uncompressed tar file of 'docker save', or of an OCI layout.
type Archive struct {
	files map[string]*io.SectionReader
	order []string
	links map[string]string
}

// Open reads where an archive has its files.
func Open(in io.ReaderAt, size int64) (*Archive, error) {
	a, whole := &Archive{files: map[string]*io.SectionReader{}, links: map[string]string{}}, io.NewSectionReader(in, 0, size)
	for r := tar.NewReader(whole); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return a, nil
		} else if err != nil {
			return nil, err
		}
		name := path.Clean(h.Name)
		switch h.Typeflag {
		case tar.TypeSymlink:
			a.links[name] = path.Join(path.Dir(name), h.Linkname)
		case tar.TypeReg:
			at, _ := whole.Seek(0, io.SeekCurrent) // it can't fail
			a.files[name], a.order = io.NewSectionReader(in, at, h.Size), append(a.order, name)
		}
	}
}

// file returns a reader of its own for a file.
func (a *Archive) file(name string) (*io.SectionReader, error) {
	name = path.Clean(name)
	f := a.files[name]
	if f == nil {
		f = a.files[a.links[name]]
	}
	if f == nil {
		return nil, fmt.Errorf("the archive lacks %s", name)
	}
	return io.NewSectionReader(f, 0, f.Size()), nil
}

func (a *Archive) document(name string, into any) ([]byte, error) {
	f, err := a.file(name)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(f, maxDocument))
	if err != nil {
		return nil, err
	}
	return text, json.Unmarshal(text, into)
}

// blobDigest returns the digest in the name of a file of an OCI layout, or "".
func blobDigest(name string) digest.Digest {
	d := digest.Digest(strings.Replace(strings.TrimPrefix(name, "blobs/"), "/", ":", 1))
	if d.Validate() != nil {
		return ""
	}
	return d
}

// Image is one image of an archive's manifest.json.
type Image struct {
	Names    []string
	Platform ocispec.Platform
	config   []byte
	layers   []layer
}

type layer struct {
	digest     digest.Digest
	compressed bool
	data       *io.SectionReader
}

// Config returns the digest of the image's configuration.
func (i Image) Config() digest.Digest { return digest.FromBytes(i.config) }

// Images returns the images that the archive lists for Docker.
func (a *Archive) Images() (out []Image, err error) {
	var listed []struct {
		Config           string
		RepoTags, Layers []string
	}
	if _, err := a.document("manifest.json", &listed); err != nil {
		return nil, err
	}
	for _, m := range listed {
		var config ocispec.Image
		image := Image{Names: m.RepoTags}
		image.config, err = a.document(m.Config, &config)
		if err != nil {
			return nil, err
		}
		if len(config.RootFS.DiffIDs) != len(m.Layers) {
			return nil, errors.New("an image of the archive has other layers than its configuration")
		}
		image.Platform = config.Platform
		for i, name := range m.Layers {
			l, err := a.layer(name, config.RootFS.DiffIDs[i])
			if err != nil {
				return nil, err
			}
			image.layers = append(image.layers, l)
		}
		out = append(out, image)
	}
	return out, nil
}

// compressions are the first bytes of gzip and zstd.
var compressions = [][]byte{{0x1f, 0x8b, 0x08}, {0x28, 0xb5, 0x2f, 0xfd}}

// layer reads only a compressed layer whose name lacks its digest. That of another is in the image's configuration.
func (a *Archive) layer(name string, plain digest.Digest) (l layer, err error) {
	l.data, err = a.file(name)
	if err != nil {
		return l, err
	}
	head := make([]byte, 4)
	_, _ = l.data.ReadAt(head, 0) // a shorter layer isn't compressed
	l.compressed = bytes.HasPrefix(head, compressions[0]) || bytes.HasPrefix(head, compressions[1])
	switch {
	case !l.compressed:
		return layer{plain, false, l.data}, plain.Validate()
	case blobDigest(name) != "":
		l.digest = blobDigest(name)
	default:
		l.digest, err = digest.FromReader(io.NewSectionReader(l.data, 0, l.data.Size()))
	}
	return l, err
}
