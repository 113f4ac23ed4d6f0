package differential

import (
	"bytes"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// facts are the values that a server has given, by a path like "container.ctr1.State.Status". Empty values are left
// out, because versions of Docker differ in which they send.
type facts map[string]string

// noteState notes all containers, networks and volumes.
func (r *run) noteState() {
	inspected := map[string]answer{}
	for _, name := range networks {
		inspected["network."+name] = r.ask("GET /networks/%s", name)
		r.learn("network", text(inspected["network."+name].json, "Id"))
	}
	r.learn("image", strings.TrimPrefix(text(r.ask("GET /images/%s/json", Image).json, "Id"), "sha256:"))
	for _, name := range containers {
		a := r.atRest(name)
		r.learn("container", text(a.json, "Id"))
		for _, m := range items(a.json, "Mounts") {
			if volume := text(m, "Name"); !slices.Contains(volumes, volume) {
				r.learn("volume", volume)
			}
		}
		inspected["container."+name] = a
	}
	for _, name := range networks { // again, now that the containers are at rest
		inspected["network."+name] = r.ask("GET /networks/%s", name)
	}
	for key, a := range inspected {
		if r.seen[key] = strconv.Itoa(a.status); a.ok() {
			r.note(key, a.json)
		}
	}
	for _, c := range items(r.ask("GET /containers/json?all=1").json) {
		if object, ok := c.(map[string]any); ok && text(c, "State") == "created" { // see Accepted
			delete(object, "NetworkSettings")
			delete(object, "Ports")
		}
		r.note("listed."+r.plain(text(c, "Id")), c)
	}
	for _, v := range items(r.ask("GET /volumes").json, "Volumes") {
		r.note("volume."+r.plain(text(v, "Name")), v)
	}
}

// learn gives a new ID a name that is the same at both servers.
func (r *run) learn(kind, id string) {
	if id != "" && r.ids[id] == "" {
		r.counts[kind]++
		r.ids[id] = fmt.Sprintf("<%s%d>", kind, r.counts[kind])
	}
}

// plain replaces the IDs in a text, also the short ones.
func (r *run) plain(s string) string {
	const short = 12
	// The longest first: an anonymous volume's name may have its container's ID in it.
	ids := slices.SortedFunc(maps.Keys(r.ids), func(a, b string) int { return len(b) - len(a) })
	for _, id := range ids {
		s = strings.ReplaceAll(s, id, r.ids[id])
	}
	for _, id := range ids {
		s = strings.ReplaceAll(s, id[:min(len(id), short)], r.ids[id])
	}
	return s
}

// Fields whose values differ from one run to the next. Only whether they are set is compared.
var (
	varying = regexp.MustCompile(`\.(Pid|Created|EndpointID|Error|NetworkID|MacAddress|IPPrefixLen)$|` +
		`\.(PID|Version\.Index|TLSInfo\.\w+|EngineVersion|Description\.Hostname|ManagerStatus\.Addr)$`)
	duration = regexp.MustCompile(`(Less than a|About a|\d+) (second|minute)s?`)
)

// note notes all values in v. It sorts lists of objects, whose order Docker leaves to chance.
func (r *run) note(key string, v any) {
	switch v := v.(type) {
	case map[string]any:
		for field, value := range v {
			if r.note(key+"."+r.plain(field), value); strings.HasSuffix(key, "Ports") || strings.HasSuffix(key, "Networks") ||
				strings.HasSuffix(key, "Volumes") || strings.HasSuffix(key, "Labels") {
				r.seen[key+"."+r.plain(field)+".there"] = "true"
			}
		}
	case []any:
		order := func(v any) string { return fmt.Sprint(at(v, "Destination"), at(v, "PrivatePort")) }
		v = slices.DeleteFunc(slices.Clone(v), func(v any) bool { return at(v, "IP") == "::" || at(v, "HostIp") == "::" })
		slices.SortStableFunc(v, func(a, b any) int { return strings.Compare(order(a), order(b)) })
		for i, value := range v {
			r.note(key+"."+strconv.Itoa(i), value)
		}
	case nil:
	default:
		if s := r.value(key, fmt.Sprint(v)); s != "" {
			r.seen[key] = s
		}
	}
}

// value returns a value in the form that is compared.
func (r *run) value(key, s string) string {
	when, timeErr := time.Parse(time.RFC3339Nano, s)
	addr, addrErr := netip.ParseAddr(strings.Split(s, "/")[0])
	switch {
	case s == "" || s == "0" || s == "false" || timeErr == nil && when.IsZero():
		return ""
	case timeErr == nil || varying.MatchString(key) || addrErr == nil && addr.IsPrivate():
		return "set"
	case strings.HasSuffix(s, "/_data"):
		return r.plain(s[strings.LastIndexByte(strings.TrimSuffix(s, "/_data"), '/'):])
	}
	return r.plain(duration.ReplaceAllString(s, "a while"))
}

// events notes the sequence's events, in their order for each object.
func (r *run) events() {
	last := map[string]string{} // each container's action, and each of its networks'
	for line := range bytes.Lines(r.eventsOf("local")) {
		e := decode(line)
		attrs, _ := at(e, "Actor", "Attributes").(map[string]any)
		kind, action, id := text(e, "Type"), text(e, "Action"), r.plain(text(e, "Actor", "ID"))
		if user := text(attrs, "container"); user != "" && r.loose[user] {
			continue
		}
		if name := text(attrs, "name"); kind == "network" && (name == "ingress" || name == "docker_gwbridge") {
			continue // a swarm makes them some time after a join
		}
		if kind != "container" {
			id = r.plain(text(attrs, "name") + text(attrs, "container"))
		}
		if kind == "volume" {
			id = r.plain(text(e, "Actor", "ID") + text(attrs, "container"))
		}
		var words []string
		for _, key := range []string{"exitCode", "name", "oldName", "signal", "tier", "image", "destination"} {
			if value := text(attrs, key); value != "" {
				words = append(words, key+"="+r.plain(value))
			}
		}
		if signalled := last[id] == "kill"; kind == "container" {
			if last[id] = action; r.reference && signalled && action == "unpause" { // see Accepted
				continue
			}
		}
		if repeated := last[id] == "disconnect"; kind == "network" {
			if last[id] = action; r.reference && repeated && action == "disconnect" { // see Accepted
				continue
			}
		}
		key := "events." + kind + "." + id + "." + strings.Split(action, ":")[0]
		r.seen[key] += fmt.Sprintf("%s(%s) ", action, strings.Join(words, " "))
		if kind == "container" && slices.Contains([]string{"create", "start", "die", "destroy"}, action) {
			r.seen["events."+kind+"."+id] += action + " "
		}
	}
}

// eventsOf returns the events of a scope since the run began, one on each line.
func (r *run) eventsOf(scope string) []byte {
	stamp := func(t time.Time) string { return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond()) }
	return r.send(requestOf("GET /events?since="+stamp(r.began)+"&until="+stamp(time.Now()), filter("scope", scope))).bytes
}

// catchesTerm reports whether a process of this machine has a handler for SIGTERM.
func catchesTerm(pid string) bool {
	b, _ := os.ReadFile("/proc/" + pid + "/status")
	_, mask, _ := strings.Cut(string(b), "SigCgt:\t")
	mask, _, _ = strings.Cut(mask, "\n")
	caught, _ := strconv.ParseUint(mask, 16, 64)
	// The runtime's own program has handlers for all signals, until it starts the container's.
	return caught&(1<<(syscall.SIGTERM-1)) != 0 && caught&(1<<(syscall.SIGUSR2-1)) == 0
}
