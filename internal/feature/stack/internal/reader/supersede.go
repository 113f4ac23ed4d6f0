package reader

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// This file says what a later file takes away from the earlier ones, before they are merged.

// closedLists are the lists of a service that open something. A later file that has an empty one means to close it.
var closedLists = []string{"cap_add", "devices", "ports"}

// blobSources are the keys of a secret or config of which only one can count.
var blobSources = []string{"content", contentKey, "environment", "external", "file"}

// supersede removes from an earlier model what a layer replaces.
func (r *reader) supersede(l *layer, earlier map[string]any) error {
	l.clear(earlier)
	for name, later := range objects(l.model, "services") {
		s := mapAt(earlier, "services", name)
		for _, key := range closedLists {
			if list, ok := later[key].([]any); ok && len(list) == 0 {
				delete(s, key)
			}
		}
		if r.compose == nil && s != nil {
			supersedeItems(s, later)
		}
	}
	for _, section := range []string{"secrets", "configs"} {
		for name, later := range objects(l.model, section) {
			supersedeSource(mapAt(earlier, section, name), later)
		}
	}
	for name, later := range objects(l.model, "volumes") {
		own := later["driver"] != nil || later["driver_opts"] != nil
		if own && later["external"] == nil && Get(earlier, "volumes", name, "external") == true {
			return fmt.Errorf("%s: volume %s gets a driver here, but an earlier file makes it external: write 'external: false' "+
				"for a new volume, or remove the driver and its options", l.place("volumes", name), name)
		}
	}
	return nil
}

// supersedeItems removes the items of a service that 'docker stack' replaces, and that Compose would keep beside the later ones.
func supersedeItems(s, later map[string]any) {
	source := func(ref any) string { return cmp.Or(textAt(ref), textAt(ref, "source")) }
	for key, id := range map[string]func(any) string{"ports": publishedID, "secrets": source, "configs": source} {
		replaced := map[string]bool{}
		for _, item := range listOf(later[key]) {
			replaced[id(item)] = true
		}
		if list, ok := s[key].([]any); ok {
			s[key] = slices.DeleteFunc(list, func(item any) bool { return replaced[id(item)] })
		}
	}
	for network, n := range objects(later, "networks") {
		if n["aliases"] != nil {
			delete(mapAt(s, "networks", network), "aliases")
		}
	}
}

// publishedID returns the published number and the protocol of a port, or its target if it has no such number.
func publishedID(port any) string {
	if mapAt(port) == nil { // it has a variable that isn't replaced
		return fmt.Sprint(port)
	}
	if published := Get(port, "published"); published != nil && published != 0 {
		return fmt.Sprint(published, "/", cmp.Or(textAt(port, "protocol"), "tcp"))
	}
	return portID(port)
}

// supersedeSource removes the source of a secret or config that a later definition gives another one.
func supersedeSource(o, later map[string]any) {
	if !slices.ContainsFunc(blobSources, func(key string) bool { return later[key] != nil && later[key] != false }) {
		return
	}
	if o["external"] == true && later["external"] != true { // the name is that of somebody else's object
		delete(o, "name")
	}
	maps.DeleteFunc(o, func(key string, _ any) bool { return slices.Contains(blobSources, key) })
}
