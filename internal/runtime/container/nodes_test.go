package container

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	shoal "github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

// lenders are nodes that have an image; how changes what each of them sends.
type lenders struct {
	parts map[string][]byte
	top   ocispec.Descriptor
	layer digest.Digest
	other digest.Digest // the layer for another platform
	how   map[string]func(part string, offset int64, r io.Reader) (io.Reader, error)

	mu   sync.Mutex
	read []string // NODE KIND: parts that were asked for, from an offset on with "…"
	kind map[string]string
}

func (l *lenders) put(kind, mediaType string, b []byte) ocispec.Descriptor {
	d := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(b), Size: int64(len(b))}
	l.parts[d.Digest.String()], l.kind[d.Digest.String()] = b, kind
	return d
}

func (l *lenders) putJSON(t *testing.T, kind, mediaType string, v any) ocispec.Descriptor {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return l.put(kind, mediaType, b)
}

// newLenders have an image of one layer of 4 MiB for this platform, and another for s390x.
func newLenders(t *testing.T) *lenders {
	t.Helper()
	l := &lenders{parts: map[string][]byte{}, kind: map[string]string{}, how: map[string]func(string, int64, io.Reader) (io.Reader, error){}}
	index := ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageIndex}
	for _, arch := range []string{"s390x", runtime.GOARCH} {
		p := ocispec.Platform{OS: "linux", Architecture: arch}
		layer := l.put("layer", ocispec.MediaTypeImageLayer, bytes.Repeat([]byte(arch+"."), 4<<20/(len(arch)+1)))
		l.other, l.layer = l.layer, layer.Digest
		m := ocispec.Manifest{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageManifest, Layers: []ocispec.Descriptor{layer}}
		m.Config = l.putJSON(t, "config", ocispec.MediaTypeImageConfig, ocispec.Image{Platform: p})
		d := l.putJSON(t, "manifest", ocispec.MediaTypeImageManifest, m)
		d.Platform = &p
		index.Manifests = append(index.Manifests, d)
	}
	l.top = l.putJSON(t, "index", ocispec.MediaTypeImageIndex, index)
	return l
}

func (l *lenders) FindImage(context.Context, string) (shoal.ImageSource, error) {
	return shoal.ImageSource{}, errors.New("not asked here")
}

func (l *lenders) ReadImage(ctx context.Context, _ shoal.ImageSource, node, part string, offset int64) (shoal.ImagePart, io.ReadCloser, error) {
	b, ok := l.parts[part]
	if !ok {
		return shoal.ImagePart{}, nil, &shoal.RefusedError{Why: "no such part"}
	}
	said := node + " " + l.kind[part]
	if offset > 0 {
		said += "…"
	}
	l.mu.Lock()
	l.read = append(l.read, said)
	l.mu.Unlock()
	var r io.Reader = bytes.NewReader(b[offset:])
	if how := l.how[node]; how != nil {
		var err error
		if r, err = how(l.kind[part], offset, r); err != nil {
			return shoal.ImagePart{}, nil, err
		}
	}
	p := shoal.ImagePart{Size: int64(len(b))}
	if part == l.top.Digest.String() {
		p.MediaType = l.top.MediaType
	}
	return p, io.NopCloser(canceledReader{ctx, r}), nil
}

// canceledReader fails like a call whose context has ended.
type canceledReader struct {
	ctx context.Context
	r   io.Reader
}

func (c canceledReader) Read(b []byte) (int, error) {
	if c.r == nil { // nothing comes
		<-c.ctx.Done()
		return 0, c.ctx.Err()
	}
	n, err := c.r.Read(b)
	if c.ctx.Err() != nil {
		return 0, c.ctx.Err()
	}
	return n, err
}

// slow sends n bytes after each wait.
type slow struct {
	io.Reader
	n    int
	wait time.Duration
}

func (s slow) Read(b []byte) (int, error) {
	time.Sleep(s.wait)
	return s.Reader.Read(b[:min(len(b), s.n)])
}

// TestTakeFromNodes: an image comes from nodes whole and unharmed as long as one of them
// sends it, whatever the others do, and what is wrong with them is said.
func TestTakeFromNodes(t *testing.T) {
	type how = func(kind string, offset int64, r io.Reader) (io.Reader, error)
	layerOnly := func(f how) how {
		return func(kind string, offset int64, r io.Reader) (io.Reader, error) {
			if kind != "layer" {
				return r, nil
			}
			return f(kind, offset, r)
		}
	}
	dies := layerOnly(func(_ string, _ int64, r io.Reader) (io.Reader, error) {
		return io.MultiReader(io.LimitReader(r, 1<<20), failing{errors.New("connection reset")}), nil
	})
	for name, c := range map[string]struct {
		first, second how
		within        time.Duration
		want          string // of what is wrong with the first
		resumed, fail bool
	}{
		"all is well": {within: time.Second},
		"one dies":    {first: dies, within: time.Second, want: "connection reset", resumed: true},
		"both die":    {first: dies, second: dies, within: time.Second, want: "connection reset", fail: true},
		"one lacks it now": {first: func(string, int64, io.Reader) (io.Reader, error) {
			return nil, &shoal.RefusedError{Why: "no such image"}
		}, within: time.Second, want: "no such image"},
		"one lies": {first: layerOnly(func(_ string, _ int64, r io.Reader) (io.Reader, error) {
			return io.MultiReader(strings.NewReader("lie"), r), nil
		}), within: time.Second, want: "unexpected"},
		"one is slow": {first: layerOnly(func(_ string, _ int64, r io.Reader) (io.Reader, error) {
			return slow{r, 10 << 10, 100 * time.Millisecond}, nil
		}), within: 4 * time.Second, want: "it sends less than", resumed: true},
		"one hangs": {first: layerOnly(func(string, int64, io.Reader) (io.Reader, error) { return nil, nil }), within: 3 * time.Second, want: "it stopped sending"},
		"all are slow": {first: func(_ string, _ int64, r io.Reader) (io.Reader, error) {
			return slow{r, 1 << 10, 100 * time.Millisecond}, nil
		}, second: func(_ string, _ int64, r io.Reader) (io.Reader, error) {
			return slow{r, 1 << 10, 100 * time.Millisecond}, nil
		}, within: 8 * time.Second, want: "it sends less than", fail: true},
		"one is no use": {first: func(string, int64, io.Reader) (io.Reader, error) { return failing{errors.New("broken pipe")}, nil }, within: time.Second, want: "broken pipe"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			bubbletest.Run(t, func(t *testing.T) {
				store, err := local.NewStore(dir)
				if err != nil {
					t.Fatal(err)
				}
				nodes := newLenders(t)
				nodes.how["a"], nodes.how["b"] = c.first, c.second
				l := newLoan(nodes, shoal.ImageSource{Digest: nodes.top.Digest.String(), Nodes: []string{"a", "b"}}, &transfer{}, brief)
				if first, _ := l.next(nodes.layer); first != "a" { // it has to be the first that is asked for the layer
					slices.Reverse(l.from.Nodes)
				}
				began := time.Now()
				top, err := l.fill(t.Context(), store)
				if took := time.Since(began); took > c.within {
					t.Errorf("it took %s, want %s at most", took, c.within)
				}
				if why := l.why(); !strings.Contains(why, c.want) || (why == "") != (c.want == "") {
					t.Errorf("what is wrong with nodes: %q, want %q", why, c.want)
				}
				if c.fail {
					if err == nil {
						t.Error("an image is had that nobody sent")
					}
					return
				}
				if err != nil || top.Digest != nodes.top.Digest || top.MediaType != nodes.top.MediaType || top.Size != nodes.top.Size {
					t.Fatalf("%+v, %v, want %+v; nodes: %s", top, err, nodes.top, l.why())
				}
				for d, b := range nodes.parts {
					got, err := content.ReadBlob(t.Context(), store, ocispec.Descriptor{Digest: digest.Digest(d), Size: int64(len(b))})
					if d == nodes.other.String() {
						if err == nil {
							t.Error("the layer for another platform was fetched")
						}
					} else if nodes.kind[d] == "layer" && (err != nil || !bytes.Equal(got, b)) {
						t.Errorf("the layer is not here as it was sent: %v", err)
					}
				}
				if c.resumed && !slices.Contains(nodes.read, "b layer…") {
					t.Errorf("the layer was not continued from where it stopped: %q", nodes.read)
				}

				// Again: nothing is sent of what is here.
				nodes.read, nodes.how = nil, nil
				if _, err := newLoan(nodes, l.from, &transfer{}, brief).fill(t.Context(), store); err != nil || slices.ContainsFunc(nodes.read, func(r string) bool { return !strings.HasSuffix(r, " index") }) {
					t.Errorf("the second time %q were read: %v", nodes.read, err)
				}
			})
		})
	}
}

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }
