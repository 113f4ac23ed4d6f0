package serviceflags

import (
	"fmt"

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
		rm:    variant{help: fmt.Sprintf("remove a %s by its name (repeatable)", kind)},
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
			*refs = client.WithoutBlobs(*refs, names)
			return nil
		},
	}
}
