package container

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

func TestPlatformsOf(t *testing.T) {
	const config = `{"os": "linux", "architecture": "aarch64"}`
	manifest := func(config string) string {
		return `{"config": {"mediaType": "` + ocispec.MediaTypeImageConfig + `", "digest": "` + digest.FromString(config).String() + `"}}`
	}
	for top, want := range map[string][]string{
		manifest(config): {"linux/arm64"},
		manifest("{}"):   anyPlatform,
		manifest("lost"): nil,
		"no JSON":        nil,
		`{"manifests": [{"platform": {"os": "linux", "architecture": "arm", "variant": "v7"}}, {"platform": {"os": "linux", "architecture": "arm"}},
		  {"platform": {"os": "unknown", "architecture": "unknown"}}, {"platform": {"os": "linux", "architecture": "amd64"}}]}`: {"linux/amd64", "linux/arm"},
		`{"manifests": [{"platform": {"os": "linux", "architecture": "amd64"}}, {}]}`: anyPlatform,
	} {
		got, err := platformsOf(digest.FromString(top), func(d ocispec.Descriptor) (io.ReadCloser, error) {
			for _, part := range []string{top, config, "{}"} {
				if digest.FromString(part) == d.Digest {
					return io.NopCloser(strings.NewReader(part)), nil
				}
			}
			return nil, errors.New("not found")
		})
		if !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%s: got %v (%v), want %v", top, got, err, want)
		}
	}
	forged := func(ocispec.Descriptor) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("{}")), nil }
	if got, err := platformsOf(digest.FromString("another"), forged); err == nil {
		t.Errorf("a part with another digest gives %v", got)
	}
}
