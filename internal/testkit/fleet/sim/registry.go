package sim

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/distribution/reference"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/testkit/imagefile"
)

// Registry stands for all registries that machines can reach. The zero value has no images.
type Registry struct {
	images sync.Map // of imagefile.Image, by full name and by digest
	built  sync.Map // of time.Time, by digest: the first push stands for the build
}

// Push gives a name to an image. The image that had the name stays available by its digest.
func (r *Registry) Push(name string, image imagefile.Image) {
	r.images.Store(fullName(name), image)
	r.images.Store(digestOf(image), image)
	r.built.LoadOrStore(digestOf(image), time.Now())
}

func (r *Registry) get(ref string) (imagefile.Image, error) {
	key := fullName(ref)
	if _, digest, ok := strings.Cut(ref, "@"); ok {
		key = digest
	}
	if image, ok := r.images.Load(key); ok {
		return image.(imagefile.Image), nil
	}
	return imagefile.Image{}, fmt.Errorf("image %s is not in its registry", ref)
}

func digestOf(i imagefile.Image) string { return "sha256:" + imagefile.Sum(i.Config) }

// fullName returns a reference with its registry, and with either a tag or a digest.
func fullName(ref string) string {
	if r, err := reference.ParseDockerRef(ref); err == nil {
		return r.String()
	}
	return ref
}

func shortName(ref string) string {
	if r, err := reference.ParseNormalizedNamed(ref); err == nil {
		return reference.FamiliarString(r)
	}
	return ref
}

// readArchive is the inverse of imagefile.Image.Archive.
func readArchive(r io.Reader) (name string, _ imagefile.Image, _ error) {
	files := map[string][]byte{}
	archive := tar.NewReader(r)
	for h, err := archive.Next(); err != io.EOF; h, err = archive.Next() {
		if err == nil {
			files[h.Name], err = io.ReadAll(archive)
		}
		if err != nil {
			return "", imagefile.Image{}, cause.Errorf(cause.BadArchive, "not an archive of 'docker save': %w", err)
		}
	}
	var m []struct {
		Config           string
		RepoTags, Layers []string
	}
	if json.Unmarshal(files["manifest.json"], &m) != nil || len(m) != 1 || len(m[0].RepoTags) != 1 || len(m[0].Layers) != 1 {
		return "", imagefile.Image{}, errors.New("a simulated node loads only one image with one name and one layer")
	}
	return m[0].RepoTags[0], imagefile.Image{Config: files[m[0].Config], Layer: files[m[0].Layers[0]]}, nil
}
