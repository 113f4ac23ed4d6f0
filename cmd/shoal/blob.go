package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/cmd/shoal/internal/complete"
	"github.com/shoalnet/shoal/cmd/shoal/internal/keyvalue"
	"github.com/shoalnet/shoal/spec"
)

func (c *cli) secretCmd() *cobra.Command {
	cmd := c.blobCmd(spec.KindSecret, "Manage secrets, which services mount as files")
	cmd.Example = "  shoal secret create db-password password.txt\n  printf s3cret | shoal secret create db-password -\n  shoal svc create --name db --secret db-password postgres"
	return cmd
}

func (c *cli) configCmd() *cobra.Command {
	cmd := c.blobCmd(spec.KindConfig, "Manage configs, which services mount as files")
	cmd.Example = "  shoal config create site nginx.conf\n  shoal svc create --name web --config source=site,target=/etc/nginx/nginx.conf nginx"
	return cmd
}

func (c *cli) blobCmd(k spec.BlobKind, short string) *cobra.Command {
	return group(string(k), short, nil, c.blobCreate(k), c.blobLs(k), c.blobInspect(k), c.blobUpdate(k), c.blobRm(k))
}

func (c *cli) blobs(cmd *cobra.Command, k spec.BlobKind, refs ...string) ([]*shoalv1.Blob, error) {
	return c.listBlobs(cmd, connect.NewRequest(&shoalv1.ListBlobsRequest{Kind: string(k), Refs: refs}))
}

// blobNames lists all secrets or configs without their data, which takes long over a slow
// network.
func (c *cli) blobNames(cmd *cobra.Command, k spec.BlobKind) ([]*shoalv1.Blob, error) {
	return c.api().Blobs(cmd.Context(), k)
}

func (c *cli) listBlobs(cmd *cobra.Command, req *connect.Request[shoalv1.ListBlobsRequest]) ([]*shoalv1.Blob, error) {
	resp, err := c.control().ListBlobs(cmd.Context(), req)
	if err != nil {
		return nil, err
	}
	return resp.Msg.Blobs, nil
}

func (c *cli) blobCreate(k spec.BlobKind) *cobra.Command {
	var labelArgs []string
	var driver, template string
	cmd := &cobra.Command{Use: "create NAME FILE|-", Short: fmt.Sprintf("Create a %s from a file or standard input", k),
		Long: fmt.Sprintf(`Create stores a file's content as a %s. With - it reads standard input. A final newline is
kept. To change the content later, use 'shoal %s update'.`, k, k),
		Example: fmt.Sprintf("  shoal %s create NAME file.txt\n  printf value | shoal %s create NAME -", k, k), Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if driver != "" {
				return usageError(cmd, errors.New("secret and config drivers are not supported"))
			}
			if len(args) == 1 {
				return usageError(cmd, fmt.Errorf("no content: name a file, or - for standard input"))
			}
			l, err := keyvalue.Labels(labelArgs)
			if err != nil {
				return usageError(cmd, err)
			}
			b := &shoalv1.Blob{Kind: string(k), Name: args[0], Labels: l, Templating: template}
			if err := c.readBlob(b, args[1]); err != nil {
				return err
			}
			resp, err := c.control().CreateBlob(cmd.Context(), connect.NewRequest(&shoalv1.CreateBlobRequest{Blob: b}))
			if err != nil {
				return err
			}
			fmt.Fprintln(c.out, resp.Msg.Blob.Id)
			return nil
		}}
	cmd.Flags().StringArrayVarP(&labelArgs, "label", "l", nil, "set a label, KEY=VALUE (repeatable)")
	cmd.Flags().StringVarP(&driver, "driver", "d", "", "not supported")
	cmd.Flags().StringVar(&template, "template-driver", "", "template driver: golang, which fills in templates like {{.Task.Slot}} for each task")
	_ = cmd.Flags().MarkHidden("driver")
	return cmd
}

// readBlob fills in the data of b from a file, or from standard input if file is "-".
func (c *cli) readBlob(b *shoalv1.Blob, file string) (err error) {
	in := c.in
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }() // it was only read
		in = f
	}
	// One byte more than is allowed is enough to be refused.
	if b.Data, err = io.ReadAll(io.LimitReader(in, int64(spec.BlobKind(b.Kind).MaxBlob())+1)); err != nil {
		return fmt.Errorf("%s %s: %w", b.Kind, b.Name, err)
	}
	return api.ToBlob(b).Validate()
}

// blobJSON is a secret or a config in JSON, with Docker's fields.
type blobJSON struct {
	ID        string    `json:"ID"`
	Version   versionOf `json:"Version"`
	CreatedAt time.Time `json:"CreatedAt"`
	UpdatedAt time.Time `json:"UpdatedAt"`
	Spec      blobSpec  `json:"Spec"`
}

type versionOf struct {
	Index uint64 `json:"Index"`
}

type blobSpec struct {
	Name   string            `json:"Name"`
	Labels map[string]string `json:"Labels"`
	Data   []byte            `json:"Data,omitempty"` // of a config; base64 in JSON, as in Docker

	Templating *driverOf `json:"Templating,omitempty"`
}

type driverOf struct {
	Name string `json:"Name"`
}

func toBlobJSON(b *shoalv1.Blob) (any, error) {
	out := blobJSON{ID: b.Id, Version: versionOf{b.Version}, CreatedAt: instant(b.CreatedMs), UpdatedAt: instant(b.UpdatedMs), Spec: blobSpec{Name: b.Name, Labels: b.Labels, Data: b.Data}}
	if b.Templating != "" {
		out.Spec.Templating = &driverOf{b.Templating}
	}
	if out.Spec.Labels == nil {
		out.Spec.Labels = map[string]string{}
	}
	return out, nil
}

func (c *cli) blobLs(k spec.BlobKind) *cobra.Command {
	type blob = *shoalv1.Blob
	l := &listing[blob]{
		id: func(b blob) string { return b.Id }, json: toBlobJSON, labels: func(b blob) map[string]string { return b.Labels },
		columns: []column[blob]{
			{"ID", false, func(b blob) string { return b.Id }},
			{"NAME", false, func(b blob) string { return b.Name }},
			{"CREATED", false, func(b blob) string { return ago(b.CreatedMs) }},
			{"UPDATED", false, func(b blob) string { return ago(b.UpdatedMs) }},
			{"LABELS", true, func(b blob) string { return labelText(b.Labels) }},
		},
		filters: map[string]func(blob, string) bool{
			"id":   func(b blob, v string) bool { return strings.HasPrefix(b.Id, v) },
			"name": func(b blob, v string) bool { return nameMatches(b.Name, v) },
		},
		fields: map[string]func(blob) string{"CreatedAt": func(b blob) string { return ago(b.CreatedMs) }, "UpdatedAt": func(b blob) string { return ago(b.UpdatedMs) }},
	}
	cmd := &cobra.Command{Use: "ls", Short: fmt.Sprintf("List %ss", k), Aliases: []string{"list"}, Args: exactly(0), Example: fmt.Sprintf("  shoal %s ls\n  shoal %s ls -f label=tier=front -q", k, k),
		RunE: func(cmd *cobra.Command, _ []string) error {
			list := c.blobNames
			if c.output == "json" || cmd.Flags().Changed("format") { // which show it
				list = func(cmd *cobra.Command, k spec.BlobKind) ([]*shoalv1.Blob, error) { return c.blobs(cmd, k) }
			}
			bs, err := list(cmd, k)
			if err != nil {
				return err
			}
			return l.print(c, cmd, bs)
		}}
	l.add(c, cmd)
	return cmd
}

func (c *cli) blobInspect(k spec.BlobKind) *cobra.Command {
	var pretty bool
	cmd := &cobra.Command{Use: "inspect NAME [NAME...]", Short: fmt.Sprintf("Display detailed information on %ss", k), Args: atLeast(1), Example: fmt.Sprintf("  shoal %s inspect NAME\n  shoal %s inspect --pretty NAME", k, k),
		ValidArgsFunction: complete.Blobs(c.api, k),
		RunE: func(cmd *cobra.Command, args []string) error {
			bs, err := c.blobs(cmd, k, args...)
			if err != nil {
				return err
			}
			if pretty {
				for _, b := range bs {
					fmt.Fprintf(c.out, "ID:\t\t\t%s\nName:\t\t\t%s\n", b.Id, b.Name)
					if len(b.Labels) > 0 {
						fmt.Fprintln(c.out, "Labels:")
					}
					for _, l := range slices.Sorted(maps.Keys(b.Labels)) {
						fmt.Fprintf(c.out, " - %s=%s\n", l, b.Labels[l])
					}
					fmt.Fprintf(c.out, "Created at:\t\t%s\nUpdated at:\t\t%s\n", createdAt(b.CreatedMs), createdAt(b.UpdatedMs))
					if k == spec.KindConfig {
						fmt.Fprintf(c.out, "Data:\n%s\n", b.Data)
					}
				}
				return nil
			}
			js, err := each(bs, toBlobJSON)
			if err != nil {
				return err
			}
			return inspected(c, cmd, js, nil)
		}}
	c.inspectFlags(cmd)
	cmd.Flags().BoolVar(&pretty, "pretty", false, "print the information in a human friendly format")
	return cmd
}

func (c *cli) blobUpdate(k spec.BlobKind) *cobra.Command {
	var add, rm []string
	var detach, quiet bool
	cmd := &cobra.Command{Use: "update NAME [FILE|-]", Short: fmt.Sprintf("Change the content or the labels of a %s", k), Args: cobra.RangeArgs(1, 2),
		Long: fmt.Sprintf(`With a file, or - for standard input, update stores a new version of the %s. It then updates
the services that use the %[1]s, and waits for them. The old version is kept for 'shoal svc
rollback'. A change of labels replaces no task.`, k),
		Example: fmt.Sprintf("  shoal %s update NAME file.txt\n  shoal %[1]s update --label-add tier=front NAME", k),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			return complete.Blobs(c.api, k)(cmd, args, typed)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			l, err := keyvalue.Labels(add)
			if err != nil {
				return usageError(cmd, err)
			}
			if len(l) == 0 && len(rm) == 0 && len(args) == 1 {
				return usageError(cmd, errNoChange)
			}
			bs, err := c.blobs(cmd, k, args[0])
			if err != nil {
				return err
			}
			now := client.Merged(maps.Clone(bs[0].Labels), l)
			for _, key := range rm {
				delete(now, key)
			}
			if len(args) == 2 {
				b := &shoalv1.Blob{Kind: string(k), Name: bs[0].Name, Labels: now, Templating: bs[0].Templating}
				return c.replaceBlob(cmd.Context(), b, args[1], detach, quiet)
			}
			if _, err := c.control().UpdateBlob(cmd.Context(), connect.NewRequest(&shoalv1.UpdateBlobRequest{Kind: string(k), Ref: bs[0].Id, Labels: now})); err != nil {
				return err
			}
			fmt.Fprintln(c.out, bs[0].Name)
			return nil
		}}
	cmd.Flags().StringArrayVar(&add, "label-add", nil, "add or update a label, KEY=VALUE (repeatable)")
	cmd.Flags().StringArrayVar(&rm, "label-rm", nil, "remove a label by its key (repeatable)")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the services to converge")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	return cmd
}

// replaceBlob stores a file as a new version of b, and updates the services that use b.
func (c *cli) replaceBlob(ctx context.Context, b *shoalv1.Blob, file string, detach, quiet bool) error {
	if err := c.readBlob(b, file); err != nil {
		return err
	}
	b, err := c.api().ReplaceBlob(ctx, b)
	if err != nil {
		return err
	}
	fmt.Fprintln(c.out, b.Name)
	users, err := c.api().UseVersion(ctx, b)
	errs := []error{err}
	for _, s := range users {
		if !detach && ctx.Err() == nil {
			errs = append(errs, c.converge(ctx, s, quiet))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return pendingError{err}
	}
	return nil
}

func (c *cli) blobRm(k spec.BlobKind) *cobra.Command {
	return &cobra.Command{Use: "rm NAME [NAME...]", Short: fmt.Sprintf("Remove %ss that no service uses", k), Aliases: []string{"remove"}, Args: atLeast(1), Example: fmt.Sprintf("  shoal %s rm NAME", k),
		ValidArgsFunction: complete.Blobs(c.api, k),
		RunE: func(cmd *cobra.Command, args []string) error {
			var errs []error
			for _, a := range args {
				bs, err := c.blobs(cmd, k, a)
				if err == nil {
					_, err = c.control().RemoveBlob(cmd.Context(), connect.NewRequest(&shoalv1.RemoveBlobRequest{Kind: string(k), Ref: bs[0].Id}))
				}
				if err != nil {
					errs = append(errs, err)
					continue
				}
				fmt.Fprintln(c.out, a)
			}
			return errors.Join(errs...)
		}}
}
