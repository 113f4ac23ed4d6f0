package differential

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// kind is a kind of object that tools create, inspect, and write again.
type kind struct {
	verb
	inspect string // the path of an object, with %s for its name
	part    string // the field that has its request; empty: the top
	// again posts back what inspect has shown, as an updater does.
	again func(r *run, shown any)
}

// subject is the name of the object that is read back. It is one of containers, so that clear removes it.
const subject = "ctr1"

func kinds() []kind {
	create, _ := verbNamed("create")
	create.options = maps.Clone(createOptions)
	maps.Copy(create.options, moreCreateOptions)
	return []kind{
		{create, "/containers/%s/json", "Config", (*run).recreateContainer},
		{
			verb{name: "service", most: 8, options: serviceOptions, request: `POST /services/create {"Name":"$1","TaskTemplate":` +
				`{"ContainerSpec":{"Image":"` + swarmImage + `:1"},"Placement":{"Constraints":["node.labels.no==such"]}}}`},
			"/services/%s", "Spec", (*run).updateService,
		},
		{
			verb{name: "network", most: 4, options: networkOptions, request: `POST /networks/create {"Name":"$1"}`},
			"/networks/%s", "", (*run).recreateNetwork,
		},
	}
}

// ReadBack creates a generated container, service or network, and posts back what inspect shows. Shoal must accept that
// if Docker does, show each value of the request that Docker shows, and change nothing that Docker doesn't. Both servers
// must be managers. It also returns the object in words.
func (p Pair) ReadBack(ctx context.Context, seed uint64) (what string, found []Difference, err error) {
	all := kinds()
	k := all[seed%uint64(len(all))]
	options := pickOptions(rand.New(rand.NewPCG(seed, 2)), k.verb)
	what = k.name + " " + strings.Join(options, " ")
	sides := [2]*run{newRun(ctx, p.Reference), newRun(ctx, p.Tested)}
	defer func() { err = errors.Join(err, both(sides, (*run).clearReadBack)) }()
	if err := both(sides, func(r *run) { r.readBack(k, options) }); err != nil {
		return what, nil, err
	}
	docker, shoal := sides[0].seen, sides[1].seen
	if docker["created"] == "" { // Docker refuses the combination
		return what, nil, nil
	}
	for _, key := range slices.Sorted(maps.Keys(docker)) {
		if (key == "created" || strings.HasPrefix(key, "shown.")) && shoal[key] == "" {
			found = append(found, Difference{Key: key, Reference: docker[key], Tested: shoal["instead."+key] + shoal["refusal"]})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(shoal)) {
		if (key == "refused again" || strings.HasPrefix(key, "changed.")) && docker[key] == "" {
			found = append(found, Difference{Key: key, Reference: docker[key], Tested: shoal[key]})
		}
	}
	return what, found, nil
}

// readBack notes which values of a request its object shows, and which values change when it is posted back.
func (r *run) readBack(k kind, options []string) {
	r.prepareReadBack()
	var parts []string
	for _, o := range options {
		parts = append(parts, k.options[o])
	}
	q := requestOf(strings.ReplaceAll(k.request, "$1", subject), parts...)
	if a := r.send(q); !a.ok() {
		r.seen["refusal"] = string(a.bytes)
		return
	}
	before := r.shown(k)
	asked, shown, was := r.valuesOf(q.body), r.valuesOf(requestIn(before, k.part)), r.valuesOf(before)
	r.seen["created"] = "true"
	for key, value := range asked {
		if name, _, _ := strings.Cut(shown[key], "@sha256:"); name == value { // a service's image gets its digest
			r.seen["shown"+key] = value
		} else {
			r.seen["instead.shown"+key] = shown[key]
		}
	}
	if k.again(r, before); r.seen["refused again"] != "" {
		return
	}
	now := r.valuesOf(r.shown(k))
	for key := range mergedKeys(was, now) {
		if was[key] != now[key] {
			r.seen["changed"+key] = was[key] + " -> " + now[key]
		}
	}
}

func mergedKeys(a, b facts) facts { out := maps.Clone(a); maps.Copy(out, b); return out }

// requestIn returns the part of an inspected object that has the form of its request.
func requestIn(shown any, part string) any {
	switch part {
	case "":
		return shown
	case "Config":
		return merge(clone(at(shown, part)), map[string]any{
			"HostConfig":       at(shown, "HostConfig"),
			"NetworkingConfig": map[string]any{"EndpointsConfig": at(shown, "NetworkSettings", "Networks")},
		})
	}
	return at(shown, part)
}

func clone(v any) any { b, _ := json.Marshal(v); return decode(b) } // it was decoded from JSON

// valuesOf returns all values of an object in the form that is compared.
func (r *run) valuesOf(v any) facts {
	seen := r.seen
	defer func() { r.seen = seen }()
	r.seen = facts{}
	r.note("", v)
	return r.seen
}

// shown inspects the subject. A service also gets the IDs of its tasks, and an object that is made anew keeps its name in facts.
func (r *run) shown(k kind) any {
	v := r.ask("GET "+k.inspect, subject).json
	r.ids[cmp.Or(text(v, "Id"), text(v, "ID"), "\x00")] = "<subject>"
	for _, m := range items(v, "Mounts") {
		if name := text(m, "Name"); name != "" && !slices.Contains(volumes, name) {
			r.ids[name] = "<anonymous>"
		}
	}
	if object, ok := v.(map[string]any); ok && k.name == "service" {
		r.service = subject
		var ids []any
		for end := time.Now().Add(time.Second); len(ids) == 0 && time.Now().Before(end); sleep.For(r.ctx, 50*time.Millisecond) {
			tasks, _ := r.tasks()
			for _, t := range tasks {
				ids = append(ids, text(t, "ID"))
			}
		}
		object["FirstTask"] = append(ids, "")[0]
	}
	return v
}

// post sends a request that must succeed.
func (r *run) post(line string, body any) {
	q := requestOf(line)
	q.body = body
	if a := r.send(q); !a.ok() {
		r.seen["refused again"] += fmt.Sprintf("%s: %s", line, a.bytes)
	}
}

// recreateContainer does as Watchtower: it creates the container with one network, and then connects it to the others.
func (r *run) recreateContainer(shown any) {
	r.ask("DELETE /containers/%s", subject)
	body, _ := requestIn(shown, "Config").(map[string]any)
	endpoints, _ := at(shown, "NetworkSettings", "Networks").(map[string]any)
	r.post("POST /containers/create?name="+subject, body)
	if mode := text(shown, "HostConfig", "NetworkMode"); mode == "host" || mode == "none" {
		return
	}
	for name, e := range endpoints {
		r.post("POST /networks/"+name+"/disconnect", map[string]any{"Container": subject, "Force": true})
		r.post("POST /networks/"+name+"/connect", map[string]any{"Container": subject, "EndpointConfig": e})
	}
}

func (r *run) updateService(shown any) {
	for _, query := range []string{"", "?insertDefaults=true"} {
		v := r.ask("GET /services/%s%s", subject, query).json
		r.post(fmt.Sprintf("POST /services/%s/update?version=%v", text(shown, "ID"), at(v, "Version", "Index")), at(v, "Spec"))
	}
}

func (r *run) recreateNetwork(shown any) {
	r.ask("DELETE /networks/%s", subject)
	for end := time.Now().Add(restTime); r.exists(subject) && time.Now().Before(end); {
		sleep.For(r.ctx, 20*time.Millisecond)
	}
	body, _ := clone(shown).(map[string]any)
	if text(body, "ConfigFrom", "Network") == "" {
		delete(body, "ConfigFrom")
	}
	r.post("POST /networks/create", body)
}

// prepareReadBack creates what the options name.
func (r *run) prepareReadBack() {
	r.ask("POST /images/%s/tag?repo=%s&tag=1", Image, swarmImage)
	r.ask(`POST /networks/create {"Name":"net1","IPAM":{"Config":[{"Subnet":"192.168.201.0/24"}]}}`)
	r.ask(`POST /networks/create {"Name":"net2","Driver":"overlay"}`)
	r.ask(`POST /containers/create?name=ctr2 {"Image":%q,"Cmd":["sh","-c",%s]}`, Image, lasting)
	r.ask("POST /containers/ctr2/start")
}

func (r *run) clearReadBack() {
	r.ctx = context.WithoutCancel(r.ctx)
	r.ask("DELETE /services/%s", subject)
	r.clear()
	r.ask("DELETE /networks/%s", subject)
	// A swarm frees an overlay's name and subnet a moment later.
	for end := time.Now().Add(restTime); (r.exists("net2") || r.exists(subject)) && time.Now().Before(end); sleep.For(r.ctx, 50*time.Millisecond) {
		r.ask("DELETE /networks/net2")
	}
}
