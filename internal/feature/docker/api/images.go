package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"strings"

	"connectrpc.com/connect"
	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/jsonstream"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/feature/docker"
)

// familiar is the name of an image as people type it.
func familiar(name string) string {
	if ref, err := reference.ParseNormalizedNamed(name); err == nil {
		return reference.FamiliarString(ref)
	}
	return name
}

func repo(name string) string { n, _, _ := strings.Cut(name, "@"); return n }

// imageInspect answers /images/NAME/json: names have slashes.
func (s *Server) imageInspect(w http.ResponseWriter, r *http.Request) error {
	name, is := strings.CutSuffix(r.PathValue("name"), "/json")
	if name, save := strings.CutSuffix(r.PathValue("name"), "/get"); save {
		return s.saveImages(w, r, []string{name})
	}
	if name, past := strings.CutSuffix(r.PathValue("name"), "/history"); past {
		return s.imageHistory(w, r, name)
	}
	if !is {
		return notFound(w, r)
	}
	all, err := s.images(r.Context())
	if err != nil {
		return err
	}
	i, err := all.find(name)
	if err != nil {
		return err
	}
	resp, err := s.c.Node.ImageInspect(r.Context(), &shoalv1.ImageInspectRequest{Image: i.first.GetRef()})
	if err != nil {
		return absent(err, "No such image: %s", name)
	}
	out := struct {
		image.InspectResponse
		Parent      string
		VirtualSize *int64 `json:",omitempty"`
	}{image.InspectResponse{
		ID: i.id, RepoTags: i.tags, RepoDigests: i.digests, Size: max(i.first.GetSize(), 0),
		Created: docker.Time(i.first.GetCreatedMs()),
	}, i.parent, virtualSize(r, i)}
	var layers struct {
		Type  string
		Diffs []string `json:"diff_ids"`
	}
	// What the image says of itself has the same names as here, in another case.
	_ = json.Unmarshal(resp.GetConfig(), &struct {
		Config, Architecture, Os, Author, Variant, RootFS any
	}{&out.Config, &out.Architecture, &out.Os, &out.Author, &out.Variant, &layers})
	out.RootFS = image.RootFS{Type: layers.Type, Layers: layers.Diffs}
	return ok(w, out)
}

// otherPlatform returns a warning if a request asks for another platform than this node's.
func otherPlatform(r *http.Request) string {
	want := r.URL.Query().Get("platform")
	if p, err := platforms.Parse(want); want == "" || err == nil && p.OS == "linux" && p.Architecture == runtime.GOARCH {
		return ""
	}
	return fmt.Sprintf("platform %s is ignored: this node runs linux/%s", want, runtime.GOARCH)
}

// imagePull pulls an image to this node, and tells how far it is, a line each.
func (s *Server) imagePull(w http.ResponseWriter, r *http.Request) error {
	name, tag := r.FormValue("fromImage"), r.FormValue("tag")
	switch {
	case name == "":
		return s.imageImport(w, r)
	case strings.HasPrefix(tag, "sha256:"):
		name, tag = name+"@"+tag, ""
	case tag != "":
		name += ":" + tag
	}
	stream, err := s.c.Node.ImagePull(r.Context(), &shoalv1.ImagePullRequest{Image: name, Auth: auth(r), Layers: true})
	if err != nil {
		return s.c.Explain(err)
	}
	defer stream.Close()
	p := &progress{w: w}
	for stream.Receive() {
		m := stream.Msg()
		// A pull that fails before the registry has named the layers gets the status of its error.
		if !p.begun && (m.Done != "" || m.Layer != nil) {
			if err := p.say(jsonstream.Message{ID: tag, Status: "Pulling from " + repository(name)}); err != nil {
				return err
			}
		}
		switch {
		case m.Done != "":
			_, digest, _ := strings.Cut(m.Done, "@")
			end := "Status: Downloaded newer image for " + name
			if m.Unchanged {
				end = "Status: Image is up to date for " + name
			}
			if text := otherPlatform(r); text != "" {
				_ = p.say(jsonstream.Message{Status: "WARNING: " + text}) // the next line meets the same error
			}
			if err := errors.Join(p.say(jsonstream.Message{Status: "Digest: " + digest}), p.say(jsonstream.Message{Status: end})); err != nil {
				return err
			}
			continue
		case m.Layer != nil:
			err = p.layer(m.Layer)
		case p.begun && causeof.Pull(m).Code == cause.PullRetry:
			err = p.say(jsonstream.Message{Status: m.Progress})
		}
		if err != nil {
			return err
		}
	}
	switch err = s.c.Explain(stream.Err()); {
	case causeof.Error(err).Code == cause.NoImage:
		err = status(http.StatusNotFound, "%s", message(err))
	case connect.CodeOf(err) == connect.CodeFailedPrecondition: // of the registry, and not of the request
		err = status(http.StatusInternalServerError, "%s", message(err))
	}
	return p.end(err)
}

// imagePush sends an image of this node to its registry: /images/NAME/push.
func (s *Server) imagePush(w http.ResponseWriter, r *http.Request, name string) error {
	tag := cmp.Or(r.FormValue("tag"), "latest")
	stream, err := s.c.Node.ImagePush(r.Context(), &shoalv1.ImagePushRequest{Image: name + ":" + tag, Auth: auth(r)})
	if err != nil {
		return s.c.Explain(err)
	}
	defer stream.Close()
	p := &progress{w: w}
	for stream.Receive() {
		m := stream.Msg()
		if !p.begun {
			if err := p.say(jsonstream.Message{Status: fmt.Sprintf("The push refers to repository [%s]", repo(whole(name)))}); err != nil {
				return err
			}
		}
		if m.Layer != nil {
			err = p.layer(m.Layer)
		} else {
			aux := json.RawMessage(compact(map[string]any{"Tag": tag, "Digest": m.Digest, "Size": m.Size}))
			err = errors.Join(p.say(jsonstream.Message{Status: fmt.Sprintf("%s: digest: %s size: %d", tag, m.Digest, m.Size)}), p.say(jsonstream.Message{Progress: &jsonstream.Progress{}, Aux: &aux}))
		}
		if err != nil {
			return err
		}
	}
	return p.end(absent(s.c.Explain(stream.Err()), "An image does not exist locally with the tag: %s", name))
}

// whole is an image's name with its registry.
func whole(name string) string {
	if ref, err := reference.ParseNormalizedNamed(name); err == nil {
		return ref.Name()
	}
	return name
}

// repository is the name of an image at its registry, as Docker says it.
func repository(name string) string {
	if ref, err := reference.ParseNormalizedNamed(name); err == nil {
		return reference.Path(ref)
	}
	return name
}

// progress is an answer that goes on for long: a JSON object a line.
type progress struct {
	w     http.ResponseWriter
	begun bool
}

func (p *progress) say(m jsonstream.Message) error {
	if !p.begun {
		p.begun = true
		p.w.Header().Set("Content-Type", "application/json")
	}
	if _, err := p.w.Write(compact(m)); err != nil {
		return err
	}
	return http.NewResponseController(p.w).Flush()
}

func (p *progress) layer(l *shoalv1.LayerProgress) error {
	_, id, _ := strings.Cut(l.Digest, ":")
	return p.say(jsonstream.Message{ID: id[:min(12, len(id))], Status: l.State, Progress: &jsonstream.Progress{Current: l.Current, Total: l.Total}})
}

// end is the end of an answer: an error is its last line, or else its status.
func (p *progress) end(err error) error {
	if err == nil || !p.begun {
		return err
	}
	_, text := statusOf(err)
	text = printable.Indented(text)
	_, err = p.w.Write(compact(struct {
		jsonstream.Message
		Text string `json:"error"` // which docker-py reads
	}{jsonstream.Message{Error: &jsonstream.Error{Message: text}}, text}))
	return err
}
