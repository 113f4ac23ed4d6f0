// Package onleader knows which nodes have which images, and which images the services can still need.
package onleader

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/distribution/reference"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Images answers the calls about images.
type Images struct {
	h     *leader.Host
	creds *peer.Credentials

	mu     sync.Mutex
	images map[string]heldImages // by node; nil: this manager does not lead
}

var _ interface {
	leader.Beginner
	leader.Runner
} = (*Images)(nil)

// New returns Images that sign permits with creds.
func New(h *leader.Host, creds *peer.Credentials) *Images { return &Images{h: h, creds: creds} }

// Begin starts with no lists.
func (s *Images) Begin(uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.images = map[string]heldImages{}
}

// Lead frees the lists when ctx ends.
func (s *Images) Lead(ctx context.Context) {
	<-ctx.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.images = nil
}

// imagesTold is how long after its election a leader may not know of images.
const imagesTold = 2 * time.Second

// Bounds of what the leader keeps and tells of images.
const (
	maxHeldImages = 512 // of a node
	maxImageName  = 512 // bytes
	maxHolders    = 8   // nodes named to who asks for an image: it asks again if they are of no use
)

// heldImages are those of one node, as it last reported them. They are not in the log:
// a new leader asks for them.
type heldImages struct {
	sum     uint64
	names   map[string]heldName // by whole name
	digests map[string]bool
}

type heldName struct {
	digest string
	since  int64 // Unix milliseconds
	pulled bool
}

// Holds notes which images a node reports, and tells whether the node has to send the
// list.
func (s *Images) Holds(r *shoalv1.ReportRequest) (want bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.images == nil || r.ImagesSum == 0 { // it does not lead; the node is older, or has none
		if s.images != nil {
			s.images[r.GetNode()] = heldImages{}
		}
		return false
	}
	if s.images[r.Node].sum == r.ImagesSum {
		return false
	}
	if len(r.Images) == 0 {
		return true
	}
	h := heldImages{sum: r.ImagesSum, names: map[string]heldName{}, digests: map[string]bool{}}
	for _, i := range r.Images[:min(len(r.Images), maxHeldImages)] {
		if i != nil && len(i.Name) <= maxImageName && len(i.Digest) <= maxImageName {
			h.names[i.Name] = heldName{i.Digest, i.SinceMs, i.Pulled}
			h.digests[i.Digest] = true
		}
	}
	s.images[r.Node] = h
	return false
}

// allTold reports whether each of some nodes has told this leader which images it has.
func (s *Images) allTold(nodes []spec.Node) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !slices.ContainsFunc(nodes, func(n spec.Node) bool { _, told := s.images[n.ID]; return !told })
}

// found is what the leader knows of an image.
type found struct {
	digest string
	nodes  []string // IDs of those that have it
	pulled int64    // when a manager last pulled it by this name, in Unix milliseconds; 0 if one loaded it
	loaded int64    // when one last loaded it, if pulled is 0
	// Where no manager has an image of this name: a worker that does.
	worker, workerDigest string
}

// findImage tells which nodes have an image.
//
// The name of an image means what it does on the managers, the latest of them to load or
// pull it. A worker is no authority on names: its disk is easier to take, and it could
// have the whole cluster run an image of its choice. No node can lie about what a digest
// means.
func (s *Images) findImage(image string, nodes []spec.Node) (f found, err error) {
	ref, err := reference.ParseDockerRef(image)
	if err != nil {
		return f, fmt.Errorf("invalid image reference %q: %w", image, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if d, ok := ref.(reference.Digested); ok {
		f.digest = d.Digest().String()
	} else {
		var latest, workers int64
		for _, n := range nodes {
			h, ok := s.images[n.ID].names[ref.String()]
			switch {
			case !ok:
			case n.Role == spec.RoleManager && (f.digest == "" || h.since > latest):
				f.digest, latest = h.digest, h.since
			case n.Role != spec.RoleManager && (f.worker == "" || h.since > workers):
				f.worker, f.workerDigest, workers = n.Name, h.digest, h.since
			}
		}
		if f.digest != "" {
			f.worker, f.workerDigest = "", ""
		}
		if !slices.ContainsFunc(nodes, func(n spec.Node) bool {
			h := s.images[n.ID].names[ref.String()]
			return n.Role == spec.RoleManager && h.digest == f.digest && !h.pulled
		}) {
			f.pulled = latest
		} else {
			f.loaded = latest
		}
	}
	for _, n := range nodes {
		if f.digest != "" && n.Status == spec.NodeReady && s.images[n.ID].digests[f.digest] {
			f.nodes = append(f.nodes, n.ID)
		}
	}
	return f, nil
}

// FindImage tells a node where to get an image that it is to run.
func (s *Images) FindImage(ctx context.Context, r *shoalv1.FindImageRequest) (*shoalv1.FindImageResponse, error) {
	reader := cmp.Or(r.Reader, r.Node)
	user := peer.CallerFrom(ctx).Kind&peer.Users != 0
	var nodes []spec.Node
	may, login := user, user && r.Reader != "" // which only a user's command names
	err := s.h.Answer(func(st *state.State) error {
		nodes = st.Nodes()
		if st.RoleOf(reader) == "" {
			return &state.NotFoundError{Kind: "node", Ref: reader}
		}
		if reader != r.Node {
			return nil
		}
		var runs []spec.Container
		for _, t := range st.Tasks(state.TaskFilter{Node: reader}) {
			if t.Docker == "" { // else the node has its image, and may have named any
				runs = append(runs, t.Spec.Container)
			}
		}
		for _, m := range st.Moves() {
			runs = append(runs, st.MoveImages(m, reader)...)
		}
		for _, f := range st.Data().Fetches(reader) {
			runs = append(runs, f.Container)
		}
		for _, c := range runs {
			if r.Image != "" && c.Image == r.Image {
				may, login = true, login || c.RegistryAuth != ""
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !may {
		return nil, connect.NewError(connect.CodePermissionDenied, fmt.Errorf("node %s has no task of image %s: a worker may read the images of its own tasks only", reader, r.Image))
	}
	var f found
	for { // the nodes tell a new leader of their images within a moment
		if f, err = s.findImage(r.Image, nodes); err != nil {
			return nil, leader.Invalid(err)
		}
		known := time.Since(s.h.Reports.Began()) > imagesTold || s.allTold(nodes)
		if known || len(f.nodes) > 0 || !sleep.For(ctx, 50*time.Millisecond) {
			break
		}
	}
	resp := &shoalv1.FindImageResponse{Digest: f.digest, Worker: f.worker, WorkerDigest: f.workerDigest, PulledMs: f.pulled, LoadedMs: f.loaded}
	ids := slices.DeleteFunc(f.nodes, func(id string) bool { return id == reader })
	if f.digest == "" {
		return resp, nil
	}
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	resp.Nodes = ids[:min(len(ids), maxHolders)]
	if resp.Permit, err = (ImagePermit{Reader: reader, Digest: f.digest, Login: login}).Sign(s.creds); err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	return resp, nil
}
