package archive

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"path"
	"slices"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// Docker's media types, and containerd's annotation for an image's name.
const (
	typeList       = "application/vnd.docker.distribution.manifest.list.v2+json"
	typeManifest   = "application/vnd.docker.distribution.manifest.v2+json"
	typeConfig     = "application/vnd.docker.container.image.v1+json"
	typeLayer      = "application/vnd.docker.image.rootfs.diff.tar"
	nameAnnotation = "io.containerd.image.name"
)

// Parts are those that a node has, as ImageParts returns them.
type Parts = map[string]*shoalv1.ImagePartsResponse_Part

// Layout is an OCI layout that may lack layers.
type Layout struct {
	Spared int64 // bytes of those

	files     map[string]*io.SectionReader
	manifests []ocispec.Descriptor // that index.json is to list, unless files has it
}

// NewLayout returns an empty Layout.
func NewLayout() *Layout { return &Layout{files: map[string]*io.SectionReader{}} }

// Size returns about how many bytes the layout has.
func (l *Layout) Size() (n int64) {
	for _, f := range l.files {
		n += f.Size()
	}
	return n
}

func blobName(d digest.Digest) string { return path.Join("blobs", d.Algorithm().String(), d.Encoded()) }

func section(b []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b)))
}

func marshal(v any) []byte {
	text, _ := json.Marshal(v) // plain values
	return text
}

func (l *Layout) addDocument(mediaType string, text []byte) ocispec.Descriptor {
	d := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(text), Size: int64(len(text))}
	l.files[blobName(d.Digest)] = section(text)
	return d
}

// Layers returns the digests to ask a node for.
func (i Image) Layers() (out []string) {
	for _, l := range i.layers {
		out = append(out, l.digest.String())
	}
	return out
}

// Add adds an image without the layers that a node has, and returns its manifest. That is the one which containerd makes of
// a whole archive, so the image has the same digest either way.
func (l *Layout) Add(i Image, has Parts) ocispec.Descriptor {
	manifest := struct {
		SchemaVersion int                  `json:"schemaVersion"`
		MediaType     string               `json:"mediaType"`
		Config        ocispec.Descriptor   `json:"config"`
		Layers        []ocispec.Descriptor `json:"layers"`
	}{2, typeManifest, l.addDocument(typeConfig, i.config), []ocispec.Descriptor{}}
	for _, own := range i.layers {
		d, compressed := ocispec.Descriptor{MediaType: typeLayer, Digest: own.digest, Size: own.data.Size()}, own.compressed
		if part := has[own.digest.String()]; part != nil {
			d.Digest, d.Size, compressed = digest.Digest(part.GetDigest()), part.GetSize(), compressed || part.GetCompressed()
			l.Spared += own.data.Size()
		} else {
			l.files[blobName(own.digest)] = own.data
		}
		if compressed {
			d.MediaType += ".gzip"
		}
		manifest.Layers = append(manifest.Layers, d)
	}
	d := l.addDocument(typeManifest, marshal(manifest))
	d.Platform = &i.Platform
	return d
}

// AddList adds an image of several platforms, and the manifests and configurations that other layouts have of it.
func (l *Layout) AddList(manifests []ocispec.Descriptor, others []*Layout) ocispec.Descriptor {
	for i, d := range manifests {
		var m ocispec.Manifest
		text := others[i].files[blobName(d.Digest)]
		_ = json.NewDecoder(io.NewSectionReader(text, 0, text.Size())).Decode(&m) // Add has written it
		l.files[blobName(d.Digest)], l.files[blobName(m.Config.Digest)] = text, others[i].files[blobName(m.Config.Digest)]
	}
	return l.addDocument(typeList, marshal(ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: typeList, Manifests: manifests}))
}

// Name lists an image of the layout under some names, or without any.
func (l *Layout) Name(image ocispec.Descriptor, names ...string) error {
	if len(names) == 0 {
		l.manifests = append(l.manifests, image)
	}
	for _, name := range names {
		ref, err := reference.ParseDockerRef(name)
		if err != nil {
			return err
		}
		image.Annotations = map[string]string{nameAnnotation: ref.String(), ocispec.AnnotationRefName: ref.String()}
		l.manifests = append(l.manifests, image)
	}
	return nil
}

// Write writes the layout as a tar file.
func (l *Layout) Write(out io.Writer) error {
	files := maps.Clone(l.files)
	if files[ocispec.ImageIndexFile] == nil {
		files[ocispec.ImageLayoutFile] = section(marshal(ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion}))
		files[ocispec.ImageIndexFile] = section(marshal(ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, Manifests: l.manifests}))
	}
	w := tar.NewWriter(out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		f := files[name]
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o444, Size: f.Size()}); err != nil {
			return err
		}
		if _, err := io.Copy(w, io.NewSectionReader(f, 0, f.Size())); err != nil {
			return err
		}
	}
	return w.Close()
}

// isLayout reports whether containerd reads the archive as an OCI layout.
func (a *Archive) isLayout() bool {
	return a.files[ocispec.ImageLayoutFile] != nil && a.files[ocispec.ImageIndexFile] != nil
}

// Without returns the archive without the parts that ask finds. ask gets their digests, and the names of the images.
func (a *Archive) Without(ask func(digests, names []string) (Parts, error)) (*Layout, error) {
	images, unlisted := a.Images()
	var digests, names []string
	for _, i := range images {
		digests, names = append(digests, i.Layers()...), append(names, i.Names...)
	}
	if a.isLayout() {
		return a.layoutWithout(names, ask)
	}
	if unlisted != nil {
		return nil, unlisted
	}
	has, err := ask(digests, names)
	l := NewLayout()
	for _, i := range images {
		if err == nil {
			err = l.Name(l.Add(i, has), i.Names...)
		}
	}
	return l, err
}

// layoutWithout is Without for an OCI layout, whose manifests stay as they are.
func (a *Archive) layoutWithout(names []string, ask func(digests, names []string) (Parts, error)) (*Layout, error) {
	var digests []string
	for _, name := range a.order {
		if d := blobDigest(name); d != "" {
			digests = append(digests, d.String())
		}
	}
	has, err := ask(digests, names)
	l := NewLayout()
	for name, f := range a.files {
		if d := blobDigest(name).String(); d != "" && has[d].GetDigest() == d {
			l.Spared += f.Size()
		} else {
			l.files[name] = f
		}
	}
	return l, err
}
