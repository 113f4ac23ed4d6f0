package state

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// This file lets the open record of a stack follow the commands of its deploy.

// touched has what a command may change, as it is before.
type touched struct {
	services []service // copies
	blob     *spec.Blob
}

func (hs Histories) before(c Command) (t touched) {
	var refs []string
	switch {
	case c.RemoveService != nil:
		refs = []string{c.RemoveService.Ref}
	case c.Deploy == nil:
	case c.UpdateService != nil:
		refs = []string{c.UpdateService.Ref}
		if from := c.UpdateService.RoutesFrom; from != nil {
			refs = append(refs, *from...)
		}
	case c.ReplaceBlob != nil:
		t.blob = hs.blob(c.ReplaceBlob.Blob.Kind, c.ReplaceBlob.Blob.Name)
	case c.UpdateBlob != nil:
		t.blob = hs.blob(c.UpdateBlob.Kind, c.UpdateBlob.Ref)
	}
	for _, ref := range refs {
		if v, err := hs.s.service(ref); err == nil {
			t.services = append(t.services, *v)
		}
	}
	return t
}

func (hs Histories) blob(kind spec.BlobKind, ref string) *spec.Blob {
	b, err := hs.s.Blob(kind, ref)
	if err != nil {
		return nil
	}
	return new(withoutData(&b))
}

// follow takes a command that has succeeded.
func (hs Histories) follow(c Command, was touched) {
	if c.RemoveService != nil {
		hs.followRemoval(&was.services[0], c.Deploy)
	}
	if c.Deploy == nil || hs.admit(c.Deploy) != nil {
		return
	}
	h := hs.byStack[c.Deploy.Stack]
	for i := range was.services {
		hs.followService(h, was.services[i].Spec.Name, &was.services[i].Spec)
	}
	switch {
	case c.CreateService != nil:
		hs.followService(h, c.CreateService.Spec.Name, nil)
	case c.CreateBlob != nil:
		hs.followBlob(h, c.CreateBlob.Blob, nil)
	case c.ReplaceBlob != nil:
		hs.followBlob(h, c.ReplaceBlob.Blob, was.blob)
	case was.blob != nil:
		hs.followBlob(h, *was.blob, was.blob)
	}
}

// followService records no service of another stack, because the stack's users can read the record.
func (hs Histories) followService(h *History, name string, was *spec.ServiceSpec) {
	d, v := h.Last(), hs.s.serviceNamed(name)
	before, now := "", ""
	if was != nil && spec.StackOf(was.Labels) == h.Stack {
		before = hs.keep(h, *was)
	}
	d.Canaries = slices.DeleteFunc(slices.Clone(d.Canaries), func(o string) bool { return o == name })
	delete(d.Services, name)
	newCanary := false
	if v != nil && spec.StackOf(v.Spec.Labels) == h.Stack {
		now = hs.keep(h, v.Spec)
		d.Services[name] = now
		if v.Canary.Active() {
			d.Canaries, newCanary = append(d.Canaries, name), v.Canary.Revision == hs.s.index
		}
	}
	if _, noted := d.Undo[name]; !noted && (before != now || newCanary) {
		d.Undo[name] = before
	}
	if v != nil {
		hs.s.forgetOldLogins(v)
	}
	h.Version = hs.s.index
}

func (hs Histories) followBlob(h *History, named spec.Blob, was *spec.Blob) {
	d, now := h.Last(), hs.blob(named.Kind, named.Name)
	if now == nil || spec.StackOf(now.Labels) != h.Stack {
		return
	}
	key := blobKey(*now)
	d.Blobs[key] = *now
	if was == nil || sameJSON(*was, *now) {
		return
	}
	if _, noted := d.UndoBlobs[key]; !noted && spec.StackOf(was.Labels) == h.Stack {
		d.UndoBlobs[key] = *was
	}
	h.Version = hs.s.index
}

// followRemoval keeps the volumes without names of a removed service for a rollback. It forgets a stack whose last service
// is removed, by whichever client, unless a deploy prunes that service.
func (hs Histories) followRemoval(v *service, by *DeployRef) {
	h := hs.byStack[spec.StackOf(v.Spec.Labels)]
	if h == nil {
		return
	}
	if by == nil && len(hs.servicesOf(h.Stack)) == 0 {
		delete(hs.byStack, h.Stack)
		return
	}
	if !v.KeepsVolumes || v.storage == nil {
		return
	}
	kept := slices.Clone(v.storage.Kept)
	for i := range kept {
		kept[i].Task = 0
	}
	h.Storage[v.Spec.Name] = storage{Kept: kept}
}
