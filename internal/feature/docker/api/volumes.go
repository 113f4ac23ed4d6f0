package api

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/volume"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/volumes/volumehome"
)

// anonymousLabel marks a volume whose name nobody has chosen, from version 1.42 of the API on.
const anonymousLabel = "com.docker.volume.anonymous"

func volumeOf(r *http.Request, v *shoalv1.Volume) volume.Volume {
	labels := map[string]string{}
	maps.Copy(labels, v.GetLabels())
	if v.GetAnonymous() && newerThan(r, 42) {
		labels[anonymousLabel] = ""
	}
	options := v.Options
	if options == nil {
		options = map[string]string{}
	}
	scope := "local"
	if v.GetGlobal() {
		scope = "global"
	}
	return volume.Volume{
		Name: v.GetName(), Driver: cmp.Or(v.GetDriver(), "local"), Scope: scope, Mountpoint: v.GetPath(),
		CreatedAt: docker.Time(v.GetCreatedMs()), Labels: labels, Options: options,
	}
}

func (s *Server) volumes(r *http.Request) ([]*shoalv1.Volume, error) {
	resp, err := listVolumes(r, s.c, false)
	return resp.GetVolumes(), err
}

var errNeedsUnknown = status(http.StatusServiceUnavailable, "no manager answers, so it is unknown which volumes services need: try again")

// listVolumes lists the node's volumes. With needs it asks the managers which ones services return to.
func listVolumes(r *http.Request, c *client.Client, needs bool) (*shoalv1.VolumeListResponse, error) {
	resp, err := c.Node.VolumeList(r.Context(), &shoalv1.VolumeListRequest{Needs: needs})
	if err != nil {
		return nil, err
	}
	if resp.GetUnanswered() {
		return nil, errNeedsUnknown
	}
	return resp, nil
}

// checkVolumes refuses, or warns of, a container's volumes that a service has on another node.
func checkVolumes(ctx context.Context, c *client.Client, req *shoalv1.CreateTaskRequest) ([]string, error) {
	names := volumehome.Named(api.ToContainer(req.GetSpec().GetContainer()))
	places, err := volumehome.Find(ctx, c.Node, names...)
	if err != nil {
		return nil, err
	}
	warnings, err := places.Check(names, places.Self)
	if err != nil {
		return nil, status(http.StatusConflict, "%s", err)
	}
	return warnings, nil
}

func (s *Server) volumeList(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "dangling", "driver", "label", "name")
	if err != nil {
		return err
	}
	if err := f.checkFlags("dangling"); err != nil {
		return err
	}
	dangling, whether := f.flag("dangling")
	resp, err := listVolumes(r, s.c, whether)
	if err != nil {
		return err
	}
	out := volume.ListResponse{Volumes: []volume.Volume{}, Warnings: append([]string{}, printable.Lines(resp.GetWarnings())...)}
	for _, v := range resp.GetVolumes() {
		if d := volumeOf(r, v); f.part("name", d.Name) && f.is("driver", d.Driver) && f.labels("label", d.Labels) &&
			(!whether || dangling == (len(v.GetInUse()) == 0 && !v.GetNeeded())) {
			out.Volumes = append(out.Volumes, d)
		}
	}
	return ok(w, out)
}

func (s *Server) volumeInspect(w http.ResponseWriter, r *http.Request) error {
	list, err := s.volumes(r)
	if err != nil {
		return err
	}
	name := r.PathValue("name")
	i := slices.IndexFunc(list, func(v *shoalv1.Volume) bool { return v.Name == name })
	if i < 0 {
		return status(http.StatusNotFound, "get %s: no such volume", name)
	}
	return ok(w, volumeOf(r, list[i]))
}

func (s *Server) volumeCreate(w http.ResponseWriter, r *http.Request) error {
	var in volume.CreateRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	if in.ClusterVolumeSpec != nil {
		return status(http.StatusNotImplemented, "cluster volumes (CSI) are not supported: use a volume plugin")
	}
	if in.Name == "" && newerThan(r, 42) {
		given := in.Labels
		in.Labels = map[string]string{anonymousLabel: ""}
		maps.Copy(in.Labels, given)
	}
	resp, err := s.c.Node.VolumeCreate(r.Context(), &shoalv1.VolumeCreateRequest{
		Name: in.Name, Labels: in.Labels, Options: in.DriverOpts, Driver: in.Driver,
	})
	if err != nil {
		return err
	}
	return answer(w, http.StatusCreated, volumeOf(r, resp.GetVolume()))
}

// volumeRemove never forces the node: Docker's force only excuses a missing volume, and deletes no service's data.
func (s *Server) volumeRemove(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("name")
	_, err := s.c.Node.VolumeRemove(r.Context(), &shoalv1.VolumeRemoveRequest{Name: name})
	if err != nil {
		switch code, text := statusOf(err); {
		case code == http.StatusBadRequest: // in use
			if why := causeof.Error(err).Code; why == cause.InUse || why == cause.VolumeNeeded { // tools look for Docker's words
				text = "remove " + name + ": volume is in use - " + text
			}
			return status(http.StatusConflict, "%s", text)
		case code != http.StatusNotFound:
			return err
		case !flag(r, "force"):
			return noSuchVolume(r.Context(), s.c, name)
		}
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// noSuchVolume returns Docker's error for a missing volume, with the nodes that have one of its name.
func noSuchVolume(ctx context.Context, c *client.Client, name string) error {
	places, _ := volumehome.Find(ctx, c.Node, name) // without an answer, the error says less
	if others := places.Others(name); len(others) > 0 {
		return status(http.StatusNotFound, "get %s: no such volume on this node: %s", name, volumehome.Describe(others))
	}
	return status(http.StatusNotFound, "get %s: no such volume", name)
}

// volumePrune removes volumes that no container uses: those without a name, or all.
func (s *Server) volumePrune(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "all", "label", "label!")
	if err != nil {
		return err
	}
	if err := f.checkFlags("all"); err != nil {
		return err
	}
	all, given := f.flag("all")
	if !given && !newerThan(r, 42) { // before, all was the default
		all = true
	}
	list, err := s.c.Node.VolumeList(r.Context(), &shoalv1.VolumeListRequest{Needs: true})
	if err != nil {
		return err
	}
	if all && list.GetUnanswered() {
		return errNeedsUnknown
	}
	out := volume.PruneReport{VolumesDeleted: []string{}}
	var refused error // the user's own volumes are removed all the same
	for _, v := range list.GetVolumes() {
		labels := volumeOf(r, v).Labels
		_, marked := labels[anonymousLabel]
		if len(v.GetInUse()) > 0 || v.GetNeeded() || !all && !v.GetAnonymous() && !marked || !f.labels("label", labels) ||
			len(f["label!"]) > 0 && f.labels("label!", labels) {
			continue
		}
		if v.GetDriver() != "" || len(v.GetOptions()) > 0 { // as in Docker: other machines may use its files
			continue
		}
		size := sizeOf(v.GetPath())
		req := &shoalv1.VolumeRemoveRequest{Name: v.Name, Force: v.GetAnonymous() || marked} // the node checks named ones again
		if _, err := s.c.Node.VolumeRemove(r.Context(), req); err != nil {
			if connect.CodeOf(err) == connect.CodePermissionDenied {
				refused = err
			} else if code, _ := statusOf(err); code != http.StatusBadRequest && code != http.StatusNotFound { // it is in use, or gone by now
				return err
			}
			continue
		}
		out.VolumesDeleted = append(out.VolumesDeleted, v.Name)
		out.SpaceReclaimed += uint64(max(size, 0))
	}
	if refused != nil {
		return refused
	}
	s.recordPrune(r.Context(), "volume", out.SpaceReclaimed)
	return ok(w, out)
}
