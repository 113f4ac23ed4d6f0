package rights

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/distribution/reference"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/access"
	"github.com/shoalnet/shoal/spec"
)

// CheckOnNode is Check for the first request of a call of the service Node.
func (s *Scope) CheckOnNode(request any) (err error) {
	switch r := request.(type) {
	case *shoalv1.ExecRequest, *shoalv1.CopyRequest, *shoalv1.ExportRequest:
		return s.enter(access.TaskOf(r))
	case *shoalv1.ForwardRequest:
		t, err := s.taskByID(r.Task)
		return cmp.Or(err, all(s.networksOf(t)))
	case *shoalv1.LogsRequest, *shoalv1.KillRequest, *shoalv1.PauseRequest, *shoalv1.ChangesRequest:
		_, err := s.taskByID(access.TaskOf(r))
		return err
	case *shoalv1.TopRequest:
		if !plainTop.MatchString(strings.Join(r.Args, " ")) {
			return access.Refusal("user %s may give ps only options like -ef or aux", s.user.Name)
		}
		_, err := s.taskByID(r.Task)
		return err
	case *shoalv1.RecordEventRequest:
		if r.GetEvent().GetType() != "container" {
			return s.unclassified()
		}
		_, err := s.taskByID(r.GetEvent().GetId())
		return err
	case *shoalv1.SignalRequest: // the node finds only the user's own sessions
		return nil
	case *shoalv1.ImageResolveRequest, *shoalv1.RegistryLoginRequest:
		return nil
	case *shoalv1.ImageLoadRequest: // the node checks the names in the archive
		return nil
	case *shoalv1.ImagePullRequest:
		return s.mayPull(r.Image)
	case *shoalv1.ImageTagRequest:
		return access.MayName(s.Images(), r.Name)
	case *shoalv1.ImageRemoveRequest:
		if mayBeDigest.MatchString(r.Image) {
			return access.Refusal("user %s may remove an image only by its name and tag", s.user.Name)
		}
		return access.MayName(s.Images(), r.Image)
	case *shoalv1.ImagePushRequest:
		return access.MayName(s.Images(), r.Image)
	case *shoalv1.ImageFetchRequest:
		return access.MayName(s.Images(), r.Image)
	case *shoalv1.ImageSaveRequest:
		images := s.Images()
		for _, image := range r.Images {
			err = cmp.Or(err, access.MayName(images, image))
		}
		return err
	case *shoalv1.VolumeCreateRequest:
		return cmp.Or(s.volumeKind(r.Driver, r.Options, r.Labels), s.volume(r.Name))
	case *shoalv1.VolumeRemoveRequest:
		return s.volume(r.Name)
	case *shoalv1.VolumeExportRequest:
		return s.volume(r.Name)
	case *shoalv1.VolumeImportRequest:
		return s.volume(r.Name)
	}
	return s.unclassified()
}

var (
	plainTop    = regexp.MustCompile(`^(-ef|-?aux)?$`) // ps runs on the node, as root
	mayBeDigest = regexp.MustCompile(`^(sha256:)?[0-9a-f]+$`)
)

func (s *Scope) taskByID(id string) (spec.Task, error) {
	t, ok := s.st.TaskByID(id)
	if _, has := s.st.ServiceByID(t.Service); !ok || t.Service != "" && !has {
		return t, &state.NotFoundError{Kind: "task", Ref: id}
	}
	return t, s.ownTask(t)
}

// enter refuses to let the user into a task that has more than the user could have given it.
func (s *Scope) enter(id string) error {
	t, err := s.taskByID(id)
	if err != nil {
		return err
	}
	t.Spec.Pull = ""
	err = all(append(s.task(api.TaskSpec(t.Spec), t.ServiceName(), false), s.networksOf(t)...))
	if refusal, ok := errors.AsType[*connect.Error](err); ok {
		return access.Refusal("task %s has more rights than its user: %s", t.Name, refusal.Message())
	}
	return err
}

// networksOf checks the networks of a task. With the network host, its loopback is the node's.
func (s *Scope) networksOf(t spec.Task) (errs []error) {
	for _, a := range t.Attachments {
		errs = append(errs, s.attach(&shoalv1.NetworkAttachment{Network: a.Network}, "", spec.Service{}))
	}
	return errs
}

// Images returns which names the user may give to images.
func (s *Scope) Images() *shoalv1.ImageRights {
	r := &shoalv1.ImageRights{Stacks: s.user.Stacks, OtherStacks: s.others}
	for _, g := range s.grants {
		if g.Kind == spec.GrantImage {
			r.Granted = append(r.Granted, g.Value)
		}
	}
	for _, image := range s.foreignImages() {
		name, _, _ := strings.Cut(image, "@")
		if ref, err := reference.ParseDockerRef(name); err == nil && access.MayName(r, name) == nil {
			r.InUse = append(r.InUse, ref.String())
		}
	}
	return r
}

// foreignImages returns the images of the services and tasks outside of the user's stacks.
func (s *Scope) foreignImages() (out []string) {
	for v := range s.st.EachService() {
		if !s.owns(v.Spec.Labels) {
			out = append(out, v.Spec.Task.Image)
		}
	}
	for t := range s.st.EachSingleTask() {
		out = append(out, t.Spec.Image)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// mayPull refuses a pull that could change which image somebody else's tasks run.
func (s *Scope) mayPull(image string) error {
	ref, err := reference.ParseDockerRef(image)
	if err != nil || strings.Contains(image, "@") {
		return nil // it sets no tag
	}
	for _, other := range s.foreignImages() {
		if theirs, err := reference.ParseDockerRef(other); err == nil && theirs.String() == ref.String() {
			return s.needs(spec.GrantImage, reference.FamiliarString(ref), "pull %s again, which others run by that tag", image)
		}
	}
	return nil
}
