package differential

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// objectType is a type of object that clients post and read.
type objectType struct {
	name, full string
	// create is the path that creates one; empty if there is exactly one. path is where it is read.
	create, path string
	updates      bool // it takes a second spec
}

var objectTypes = []objectType{
	{"service", fullService, "/services/create", "/services/" + subject, true},
	{"job", fullJob, "/services/create", "/services/" + subject, false},
	{"bridge", fullBridge, "/networks/create", "/networks/" + subject, false},
	{"overlay", fullOverlay, "/networks/create", "/networks/" + subject, false},
	{"volume", fullVolume, "/volumes/create", "/volumes/" + subject, false},
	{"secret", fullBlob, "/secrets/create", "/secrets/" + subject, true},
	{"config", fullBlob, "/configs/create", "/configs/" + subject, true},
	{"container", fullContainer, "/containers/create?name=" + subject, "/containers/" + subject + "/json", false},
	{"node", fullNode, "", "/nodes/$NODE", true},
	{"swarm", fullSwarm, "", "/swarm", true},
}

// Objects posts generated objects of each type to both servers, which must be the only managers of their swarms. It
// returns the differences in what they show, beyond the [AcceptedOfObjects]. Each key begins with the seed and the type.
func (p Pair) Objects(ctx context.Context, seed, rounds uint64) (found []Difference, err error) {
	sides := [2]*run{newRun(ctx, p.Reference), newRun(ctx, p.Tested)}
	defer func() { err = errors.Join(err, both(sides, (*run).clearGiven)) }()
	if err := both(sides, (*run).prepareGiven); err != nil {
		return nil, err
	}
	for round := range rounds {
		for _, o := range objectTypes {
			t := newThinner(seed+round, round)
			first, second := t.request(o.full), newThinner(^(seed+round), rounds).request(o.full)
			delete(second, "Mode")
			if first["Mode"] != nil {
				second["Mode"] = first["Mode"] // neither server changes it
			}
			spareVolume(first)
			spareVolume(second)
			if err := both(sides, func(r *run) { r.postAndRead(o, first, second) }); err != nil {
				return found, fmt.Errorf("%s %s: %w", o.name, compact(first), err)
			}
			if why := sides[0].seen[o.name+".created"]; why != "true" {
				return found, fmt.Errorf("seed %d: dockerd refuses the %s: %s: %s", seed+round, o.name, why, compact(first))
			}
			for _, d := range compare(int(round), sides[0].seen, sides[1].seen, acceptedOfAll()) {
				d.Key = fmt.Sprintf("seed %d: %s", seed+round, d.Key)
				found = append(found, d)
			}
		}
	}
	return found, nil
}

// spareVolume takes the mounts from a service whose replicas each need a node for their port. Shoal refuses those, because
// only one node has the volume.
func spareVolume(service map[string]any) {
	onHost := slices.ContainsFunc(items(service, "EndpointSpec", "Ports"), func(p any) bool { return text(p, "PublishMode") == "host" })
	program, _ := at(service, "TaskTemplate", "ContainerSpec").(map[string]any)
	if onHost && compact(at(service, "Mode", "Replicated", "Replicas")) == "2" {
		delete(program, "Mounts")
	}
}

func compact(v any) string { b, _ := json.Marshal(v); return string(b) } // it was decoded from JSON

// expand replaces the names of IDs, like $NODE, with this server's.
func (r *run) expand(s string) string {
	for id, name := range r.ids {
		s = strings.ReplaceAll(s, name, id)
	}
	return s
}

// postAndRead notes what a server shows of an object after its creation, and after an update. It removes the object.
func (r *run) postAndRead(o objectType, first, second any) {
	path := r.expand(o.path)
	if o.create == "" {
		defer r.update(path, at(r.ask("GET %s", path).json, "Spec"))
	} else {
		defer r.removeAndWait(path)
	}
	a := r.postFirst(o, path, first)
	r.seen[o.name+".created"] = r.outcome(a)
	if !a.ok() {
		return
	}
	r.noteShown(o.name+".new", path)
	if o.create == "/services/create" {
		r.noteExactly(o.name+".defaults.Spec", at(r.ask("GET %s?insertDefaults=true", path).json, "Spec"))
	}
	if !o.updates {
		return
	}
	if o.full == fullBlob { // only the labels can change
		second = merge(clone(first), map[string]any{"Labels": nil})
		second = merge(second, map[string]any{"Labels": map[string]any{"other": "b"}})
	}
	r.seen[o.name+".updated"] = r.outcome(r.update(path, second))
	r.noteShown(o.name+".changed", path)
}

// postFirst posts the first spec of an object.
func (r *run) postFirst(o objectType, path string, spec any) answer {
	if o.create == "" {
		return r.update(path, spec)
	}
	return r.ask("POST %s %s", o.create, r.expand(compact(spec)))
}

func (r *run) outcome(a answer) string {
	if a.ok() {
		return "true"
	}
	return text(a.json, "message")
}

// update posts an object's spec. It tries again if the server has changed the object meanwhile.
func (r *run) update(path string, spec any) answer {
	for end := time.Now().Add(restTime); ; sleep.For(r.ctx, 20*time.Millisecond) {
		v, target := r.ask("GET %s", path).json, path
		if kind, _, named := strings.Cut(path[1:], "/"); named {
			target = "/" + kind + "/" + text(v, "ID")
		}
		a := r.ask("POST %s/update?version=%v %s", target, at(v, "Version", "Index"), r.expand(compact(spec)))
		if !strings.Contains(r.outcome(a), "out of sequence") || time.Now().After(end) {
			return a
		}
	}
}

// noteShown notes an object, without the parts that other tests compare or that change by themselves.
func (r *run) noteShown(key, path string) {
	v, _ := r.ask("GET %s", path).json.(map[string]any)
	// A swarm allocates addresses and ports a moment after a change.
	for end := time.Now().Add(restTime); !allocated(v) && time.Now().Before(end); sleep.For(r.ctx, 20*time.Millisecond) {
		v, _ = r.ask("GET %s", path).json.(map[string]any)
	}
	r.ids[cmp.Or(text(v, "Id"), text(v, "ID"), "\x00")] = cmp.Or(r.ids[text(v, "ID")], "<subject>")
	for _, part := range []string{"UpdateStatus", "JobStatus", "JoinTokens", "Description", "Mounts"} {
		delete(v, part)
	}
	if endpoint, ok := v["Endpoint"].(map[string]any); ok {
		delete(endpoint, "VirtualIPs")
		delete(endpoint, "Spec")
	}
	r.noteExactly(key, v)
}

// allocated reports whether an overlay has its subnet, or a service the ports of its spec.
func allocated(v any) bool {
	if text(v, "Driver") == "overlay" || text(v, "Scope") == "swarm" {
		return text(v, "Options", "com.docker.network.driver.overlay.vxlanid_list") != "" || len(text(v, "Id")) == 12
	}
	want, has := items(v, "Spec", "EndpointSpec", "Ports"), items(v, "Endpoint", "Ports")
	return len(want) == len(has) && compact(want) == compact(items(v, "Endpoint", "Spec", "Ports"))
}

// noteExactly is like note, but also notes empty values, and that an object or a list is there. Clients read those
// without a check.
func (r *run) noteExactly(key string, v any) {
	switch v := v.(type) {
	case map[string]any:
		r.seen[key] = "{}"
		for field, value := range v {
			r.noteExactly(key+"."+field, value)
		}
	case []any:
		r.seen[key] = "[]"
		for i, value := range v {
			r.noteExactly(key+"."+strconv.Itoa(i), value)
		}
	case nil:
	default:
		s := fmt.Sprint(v)
		r.seen[key] = cmp.Or(r.value(key, s), "zero")
		if strings.HasPrefix(s, "192.168.202.") { // it was asked for
			r.seen[key] = s
		}
	}
}

func (r *run) removeAndWait(path string) {
	for end := time.Now().Add(restTime); r.ask("GET %s", path).ok() && time.Now().Before(end); sleep.For(r.ctx, 20*time.Millisecond) {
		r.ask("DELETE %s?v=1", strings.TrimSuffix(path, "/json"))
	}
}

// prepareGiven creates what the objects name, and pauses the node, so that services start no tasks.
func (r *run) prepareGiven() {
	r.prepareReadBack()
	r.ids[text(r.node(), "ID")] = "$NODE"
	for _, kind := range []string{"secret", "config"} {
		r.ids[text(r.ask(`POST /%ss/create {"Name":"given","Data":"aGVsbG8="}`, kind).json, "ID")] = "$" + strings.ToUpper(kind)
	}
	r.ids[text(r.ask("GET /networks/net2").json, "Id")] = "<net2>"
	r.learn("image", strings.TrimPrefix(text(r.ask("GET /images/%s/json", Image).json, "Id"), "sha256:"))
	r.setAvailability("pause")
}

func (r *run) setAvailability(to string) {
	r.update(r.expand("/nodes/$NODE"), merge(at(r.node(), "Spec"), map[string]any{"Availability": to}))
}

func (r *run) clearGiven() {
	r.clearReadBack()
	r.removeAndWait("/secrets/given")
	r.removeAndWait("/configs/given")
	r.setAvailability("active")
}
