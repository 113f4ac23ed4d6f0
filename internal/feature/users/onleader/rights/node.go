package rights

import (
	"cmp"
	"errors"
	"regexp"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// CheckOnNode is Check for the first request of a call of the service Node.
func (s *Scope) CheckOnNode(request any) (err error) {
	switch r := request.(type) {
	case *shoalv1.ExecRequest, *shoalv1.CopyRequest, *shoalv1.ExportRequest:
		return s.enter(access.TaskOf(r))
	case *shoalv1.AttemptRequest:
		if r.GetTask() == "" || r.GetReplica() != "" {
			return access.Refusal("user %s may not send packets from a node: that needs the role admin", s.user.Name)
		}
		return s.enter(r.GetTask())
	case *shoalv1.ForwardRequest:
		t, err := s.taskByID(r.Task)
		return cmp.Or(err, all(s.networksOf(t)))
	case *shoalv1.LogsRequest, *shoalv1.KillRequest, *shoalv1.PauseRequest, *shoalv1.ChangesRequest:
		_, err := s.taskByID(access.TaskOf(r))
		return err
	case *shoalv1.ReadLogsRequest:
		for _, id := range r.GetServices() {
			v, found := s.st.ServiceByID(id)
			if !found {
				return &state.NotFoundError{Kind: "service", Ref: id}
			}
			if err := s.mustOwn("service", v.Spec.Name, v.Spec.Labels); err != nil {
				return err
			}
		}
		return nil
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
	case *shoalv1.StatPathRequest:
		return s.bind(&shoalv1.Mount{Type: spec.MountBind, Source: r.GetPath(), ReadOnly: true}, false)
	case *shoalv1.ImageLoadRequest: // the node checks the names in the archive
		return nil
	case *shoalv1.ImagePartsRequest:
		if r.GetImage() == "" {
			return nil
		}
		return access.MayName(s.Images(), r.GetImage())
	case *shoalv1.ImagePullRequest:
		return s.mayPull(r.Image)
	case *shoalv1.ImageTagRequest:
		return s.mayTag(r)
	case *shoalv1.ImageRemoveRequest:
		if mayBeDigest.MatchString(r.Image) {
			return access.Refusal("user %s may remove an image only by its name and tag", s.user.Name)
		}
		return access.MayRemoveImage(s.Images(), r.Image)
	case *shoalv1.ImagePushRequest:
		return access.MayUseImage(s.Images(), r.Image)
	case *shoalv1.ImageFetchRequest:
		return access.MayName(s.Images(), r.Image)
	case *shoalv1.ImageSaveRequest:
		images := s.Images()
		for _, image := range r.Images {
			err = cmp.Or(err, access.MayUseImage(images, image))
		}
		return err
	case *shoalv1.VolumeCreateRequest:
		return cmp.Or(s.volumeKind(r.Driver, r.Options, r.Labels), s.useVolume(r.Name, "", false))
	case *shoalv1.VolumeRemoveRequest:
		return s.changeVolume(r.Name)
	case *shoalv1.VolumeExportRequest: // it pauses the writers
		if r.GetTempDir() != "" {
			return access.Refusal("user %s may not choose a directory of the node: --temp-dir needs the role admin", s.user.Name)
		}
		return s.ownVolume(r.Name)
	case *shoalv1.VolumeImportRequest:
		return s.changeVolume(r.Name)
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
