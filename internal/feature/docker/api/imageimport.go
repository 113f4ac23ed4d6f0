package api

import (
	"archive/tar"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"time"

	dockerimage "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/moby/go-archive/compression"
	"github.com/moby/moby/api/types/jsonstream"
	godigest "github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// imageImport makes an image of an archive of files. It wraps them as 'docker save' would, and loads that.
func (s *Server) imageImport(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query() // the body is no form
	if from := query.Get("fromSrc"); from != "-" {
		return status(http.StatusNotImplemented, "importing from a URL is not supported: run 'curl URL | docker import -'")
	}
	if otherPlatform(r) != "" {
		return status(http.StatusBadRequest, "can't import for platform %s: this node has only images for linux/%s",
			query.Get("platform"), runtime.GOARCH)
	}
	var names []string
	if name := query.Get("repo"); name != "" {
		if tag := query.Get("tag"); tag != "" {
			name += ":" + tag
		}
		if err := spec.ValidateImage(name); err != nil {
			return status(http.StatusBadRequest, "invalid reference format: %v", err)
		}
		names = []string{name}
	}
	config, err := docker.ToCommit(dockerimage.DockerOCIImageConfig{}, spec.TaskSpec{}, nil, query["changes"])
	if err != nil {
		return badInput(err)
	}
	layer, err := os.CreateTemp("/var/tmp", "shoal-import-") // which is on a disk
	if err != nil {
		return fmt.Errorf("import: %w", err)
	}
	defer func() { _ = layer.Close() }()
	if err := os.Remove(layer.Name()); err != nil {
		return fmt.Errorf("import: %w", err)
	}
	archive, err := wrapLayer(r.Body, layer, names, config, cmp.Or(query.Get("message"), "Imported from -"))
	if err != nil {
		return status(http.StatusBadRequest, "import: %v", err)
	}
	loaded, err := s.load(r.Context(), archive)
	if err != nil {
		return err
	}
	_, id, err := s.imageConfig(r.Context(), cmp.Or(loaded...))
	if err != nil {
		return err
	}
	return (&progress{w: w}).say(jsonstream.Message{Status: id})
}

// wrapLayer copies an archive of files to a file, and returns the archive of an image that has them as its only layer.
func wrapLayer(
	files io.Reader, layer *os.File, names []string, config dockerimage.DockerOCIImageConfig, comment string,
) (io.Reader, error) {
	plain, err := compression.DecompressStream(files)
	if err != nil {
		return nil, err
	}
	sum := godigest.Canonical.Digester()
	size, err := io.Copy(io.MultiWriter(layer, sum.Hash()), plain)
	if err = errors.Join(err, plain.Close()); err != nil {
		return nil, err
	}
	now := time.Now().UTC()
	var head bytes.Buffer
	out := tar.NewWriter(&head)
	for name, value := range map[string]any{
		"manifest.json": []any{map[string]any{"Config": "config.json", "RepoTags": names, "Layers": []string{"layer.tar"}}},
		"config.json": dockerimage.DockerOCIImage{Config: config, Image: ocispec.Image{
			Created: &now, Platform: ocispec.Platform{OS: "linux", Architecture: runtime.GOARCH},
			RootFS:  ocispec.RootFS{Type: "layers", DiffIDs: []godigest.Digest{sum.Digest()}},
			History: []ocispec.History{{Created: &now, Comment: comment}},
		}},
	} {
		text, err := json.Marshal(value)
		if err == nil {
			err = out.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(text))})
		}
		if err == nil {
			_, err = out.Write(text)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := out.WriteHeader(&tar.Header{Name: "layer.tar", Mode: 0o644, Size: size}); err != nil {
		return nil, err
	}
	const block = 512 // a file fills whole blocks, and two empty ones end the archive
	end := make([]byte, (block-size%block)%block+2*block)
	return io.MultiReader(&head, io.NewSectionReader(layer, 0, size), bytes.NewReader(end)), nil
}
