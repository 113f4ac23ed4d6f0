// Package journal has the events of a node's containers, images and volumes, in Docker's words. It lasts as long as
// the agent, whether the node is in a cluster or not.
package journal

import (
	"cmp"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/eventlog"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// Journal is the list of events. Its own methods accept a nil receiver, and then record nothing.
type Journal struct{ eventlog.Log }

// Record adds an event. attrs are keys and values.
func (j *Journal) Record(kind, action, id string, attrs ...string) {
	e := &shoalv1.Event{Type: kind, Action: action, Id: id, Attributes: map[string]string{}}
	for i := 0; i+1 < len(attrs); i += 2 {
		e.Attributes[attrs[i]] = attrs[i+1]
	}
	if e.Name = e.GetAttributes()["name"]; j != nil {
		j.Add(time.Now(), e)
	}
}

// Container adds an event of a task, with its name, image and labels. Other programs' containers have their own.
func (j *Journal) Container(t spec.Task, action string, attrs ...string) {
	if t.Spec.Owner.Foreign() {
		return
	}
	var all []string
	for key, value := range t.DockerLabels() {
		all = append(all, key, value)
	}
	j.Record("container", action, t.ID, append(append(all, "name", t.Name, "image", t.Spec.Image), attrs...)...)
}

// Volume adds an event of a volume.
func (j *Journal) Volume(action string, v volume.Volume) {
	j.Record("volume", action, v.Name, "driver", cmp.Or(v.Plugin, "local"))
}
