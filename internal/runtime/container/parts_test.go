package container

import (
	"bytes"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

func TestSaveNeedsTheLayersOfThisPlatform(t *testing.T) {
	l := newLenders(t)
	store, err := local.NewStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for d, b := range l.parts {
		part := ocispec.Descriptor{Digest: digest.Digest(d), Size: int64(len(b))}
		if err := content.WriteBlob(t.Context(), store, d, bytes.NewReader(b), part); err != nil {
			t.Fatal(err)
		}
	}
	without := func(part digest.Digest) error {
		if err := store.Delete(t.Context(), part); err != nil {
			t.Fatal(err)
		}
		return checkParts(t.Context(), store, "web:1", l.top)
	}
	if err := without(l.other); err != nil {
		t.Errorf("without the layer of another platform: %v", err)
	}
	if err := without(l.layer); err == nil || !strings.Contains(err.Error(), l.layer.String()) {
		t.Errorf("without this platform's layer: %v, want an error that names it", err)
	}
}
