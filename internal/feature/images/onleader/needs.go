package onleader

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// imageNeeds collects the images that services can still need, without a lock on the state.
type imageNeeds []*shoalv1.ImageNeed

// imageNeedsOf returns the images of all versions of the services, and those of the replicas on a node.
func imageNeedsOf(st *state.State, node string) (all imageNeeds) {
	add := func(service, use, image string) {
		if image != "" {
			all = append(all, &shoalv1.ImageNeed{Image: image, Service: service, Use: use})
		}
	}
	for v := range st.EachService() {
		add(v.Spec.Name, spec.ImageCurrent, v.Spec.Task.Image)
		if v.Canary != nil && v.Canary.Spec != nil {
			add(v.Spec.Name, spec.ImageCanary, v.Canary.Spec.Task.Image)
		}
		if v.Previous != nil {
			add(v.Spec.Name, spec.ImagePrevious, v.Previous.Task.Image)
		}
	}
	for sp := range st.Histories().FormerServices() {
		add(sp.Name, spec.ImagePrevious, sp.Task.Image)
	}
	if node == "" {
		return all
	}
	for _, t := range st.TasksOfNode(node) {
		if t.Service != "" && t.Desired == spec.DesiredRunning {
			add(t.ServiceName(), spec.ImageOfTask, t.Spec.Image)
		}
	}
	return all
}

// keyed returns the needs with their keys, by service. Of a service's needs for one image, only the first stays.
func (all imageNeeds) keyed() imageNeeds {
	seen := map[[2]string]bool{}
	all = slices.DeleteFunc(all, func(n *shoalv1.ImageNeed) bool {
		if _, digest, pinned := strings.Cut(n.GetImage(), "@"); pinned {
			n.Key = digest
		} else if ref, err := reference.ParseDockerRef(n.GetImage()); err == nil {
			n.Key = ref.String()
		}
		id := [2]string{n.GetService(), n.GetKey()}
		again := seen[id]
		seen[id] = true
		return again
	})
	slices.SortStableFunc(all, func(a, b *shoalv1.ImageNeed) int { return cmp.Compare(a.GetService(), b.GetService()) })
	return all
}

// among returns the needs for the images that a node has asked about. A worker learns of no other service.
func (all imageNeeds) among(keys []string) *shoalv1.CheckImagesResponse {
	asked := make(map[string]bool, len(keys))
	for _, key := range keys {
		asked[key] = true
	}
	all = slices.DeleteFunc(all.keyed(), func(n *shoalv1.ImageNeed) bool { return !asked[n.GetKey()] })
	for _, n := range all {
		n.Image = ""
	}
	return &shoalv1.CheckImagesResponse{Needs: all}
}

// locate adds to each need which nodes have the image. held has the lists of nodes by ID, also of removed ones.
func (all imageNeeds) locate(held map[string]heldImages, nodes []spec.Node) {
	byKey := map[string][]*shoalv1.ImageNeed{}
	for _, n := range all {
		byKey[n.GetKey()] = append(byKey[n.GetKey()], n)
	}
	member := map[string]bool{}
	for _, n := range nodes {
		member[n.ID] = true
	}
	for id, images := range held {
		for name, image := range images.names {
			for _, n := range slices.Concat(byKey[name], byKey[image.digest]) {
				n.Pulled = n.GetPulled() || image.pulled
				if n.Left = n.GetLeft() || !member[id]; member[id] {
					n.Nodes = append(n.Nodes, id)
				}
			}
		}
	}
	for _, n := range all {
		slices.Sort(n.GetNodes())
		n.Nodes = slices.Compact(n.GetNodes())
	}
}

// CheckImages tells a node which of its images services can still need.
func (s *Images) CheckImages(_ context.Context, req *shoalv1.CheckImagesRequest) (*shoalv1.CheckImagesResponse, error) {
	var all imageNeeds
	if err := s.h.Answer(func(st *state.State) error { all = imageNeedsOf(st, req.GetNode()); return nil }); err != nil {
		return nil, err
	}
	return all.among(req.GetKeys()), nil
}

// ListImageNeeds lists the images that services can still need, and the nodes that have them.
func (s *Images) ListImageNeeds(ctx context.Context, _ *shoalv1.ListImageNeedsRequest) (*shoalv1.ListImageNeedsResponse, error) {
	var all imageNeeds
	var nodes []spec.Node
	if err := s.h.Answer(func(st *state.State) error { all, nodes = imageNeedsOf(st, ""), st.Nodes(); return nil }); err != nil {
		return nil, err
	}
	told := s.h.Reports.Began().Add(imagesTold)
	if len(all) > 0 && !sleep.For(ctx, time.Until(told)) { // the nodes tell a new leader of their images within a moment
		return nil, ctx.Err()
	}
	s.mu.Lock()
	held := maps.Clone(s.images) // a report replaces a node's lists, and never changes them
	s.mu.Unlock()
	all = all.keyed()
	all.locate(held, nodes)
	return &shoalv1.ListImageNeedsResponse{Needs: all}, nil
}

// CheckAlone answers CheckImages from what a manager has, without a leader. It returns nil unless that one is the only
// manager.
func (s *Images) CheckAlone(self string, req *shoalv1.CheckImagesRequest) *shoalv1.CheckImagesResponse {
	var all imageNeeds
	var alone bool
	s.h.Read(func(st *state.State) {
		roles := st.Roles()
		alone = roles[self] == spec.RoleManager
		for id, role := range roles {
			alone = alone && (role != spec.RoleManager || id == self)
		}
		all = imageNeedsOf(st, req.GetNode())
	})
	if !alone {
		return nil
	}
	return all.among(req.GetKeys())
}
