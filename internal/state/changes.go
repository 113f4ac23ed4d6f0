package state

import (
	"strconv"

	"github.com/shoalnet/shoal/spec"
)

// This file has the attributes by which a swarm's events say what has changed.

// beforeAndAfter returns KEY.old and KEY.new with their values, if these differ.
func beforeAndAfter(key, was, is string) []string {
	if was == is {
		return nil
	}
	return []string{key + ".old", was, key + ".new", is}
}

func serviceChanges(was, is *spec.ServiceSpec) []string {
	return append(beforeAndAfter("image", was.Task.Image, is.Task.Image),
		beforeAndAfter("replicas", strconv.Itoa(was.Replicas), strconv.Itoa(is.Replicas))...)
}

func nodeChanges(was, is *spec.Node) (attrs []string) {
	for _, c := range [][3]string{
		{"availability", was.Availability, is.Availability}, {"role", was.Role, is.Role}, {"desiredrole", was.Role, is.Role},
		{"state", was.Status, is.Status},
	} {
		attrs = append(attrs, beforeAndAfter(c[0], c[1], c[2])...)
	}
	return attrs
}

// noteUpdate adds the events of a command that has changed a service, which was as before.
func noteUpdate(env partEnv, before, v *spec.Service) {
	env.event("service", "update", v.ID, v.Spec.Name, serviceChanges(&before.Spec, &v.Spec)...)
	if v.Update != nil && v.Update != before.Update {
		env.event("service", "update", v.ID, v.Spec.Name, "updatestate.new", v.Update.State)
	}
}
