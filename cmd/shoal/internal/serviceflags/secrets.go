package serviceflags

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/complete"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// secretSettings are about the secrets and configs that a service's tasks get.
var secretSettings = []setting{
	blobList(spec.KindSecret, func(t *shoalv1.TaskSpec) *[]*shoalv1.BlobRef { return &t.Secrets }),
	blobList(spec.KindConfig, func(t *shoalv1.TaskSpec) *[]*shoalv1.BlobRef { return &t.Configs }),
}

func blobList(kind spec.BlobKind, field func(*shoalv1.TaskSpec) *[]*shoalv1.BlobRef) list {
	return list{
		name: string(kind),
		help: fmt.Sprintf("give access to a %s: NAME, or source=NAME with target=, uid=, gid= or mode=, "+
			"separated by commas (repeatable)", kind),
		add:   variant{help: fmt.Sprintf("add or update a %s, as in 'svc create --%[1]s' (repeatable)", kind)},
		rm:    variant{help: fmt.Sprintf("remove a %s by its name, or by target=PATH (repeatable)", kind)},
		offer: func(agent func() *client.Client) cobra.CompletionFunc { return complete.Blobs(agent, kind) },
		put: func(d *draft, texts []string) error {
			refs := field(d.Spec.Task)
			for _, text := range texts {
				ref, err := spec.ParseBlobRef(kind, text)
				if err != nil {
					return err
				}
				*refs = append(*refs, api.BlobRefs([]spec.BlobRef{ref})...)
			}
			return nil
		},
		remove: func(d *draft, names []string) error {
			refs := field(d.Spec.Task)
			image := d.Spec.Task.GetContainer().GetImage() != ""
			*refs = slices.DeleteFunc(client.WithoutBlobs(*refs, names), func(have *shoalv1.BlobRef) bool {
				return slices.ContainsFunc(names, func(text string) bool { return describes(kind, text, have, image) })
			})
			return nil
		},
	}
}

// describes reports whether a text in the form of --secret has the source of a reference, its target, or both.
func describes(kind spec.BlobKind, text string, have *shoalv1.BlobRef, image bool) bool {
	given, err := spec.ParseBlobRef(kind, text)
	if err != nil { // the source may be left out beside a target
		given, err = spec.ParseBlobRef(kind, "source="+have.Name+","+text)
		if err != nil || given.Target == "" {
			return false
		}
	}
	at := spec.BlobRef{Name: have.Name, Target: have.Target}.Path(kind, image)
	return (given.Name == have.Name || given.Name == have.Id) && (given.Target == "" || given.Path(kind, image) == at)
}
