package imagecmd

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// imageRow is an image for templates and JSON, in Docker's words.
type imageRow struct {
	Repository string    `json:"repository"`
	Tag        string    `json:"tag"`
	Digest     string    `json:"digest"`
	ID         string    `json:"id"`
	Size       int64     `json:"size"`
	CreatedAt  time.Time `json:"created"`
	InUse      []string  `json:"in_use,omitempty"`
	Ref        string    `json:"ref"`
}

func toImageRow(i *shoalv1.Image) imageRow {
	r := imageRow{Digest: i.Digest, ID: i.Digest, Size: i.Size, CreatedAt: time.UnixMilli(i.CreatedMs).UTC(), InUse: i.InUse, Ref: i.Ref, Tag: "<none>"}
	name, _, _ := strings.Cut(i.Name, "@")
	r.Repository = name
	if n := strings.LastIndexByte(name, ':'); n > strings.LastIndexByte(name, '/') {
		r.Repository, r.Tag = name[:n], name[n+1:]
	}
	return r
}

func shortDigest(d string) string {
	d = strings.TrimPrefix(d, "sha256:")
	return d[:min(len(d), 12)]
}

func imageLs(c *cli.Env) *cobra.Command {
	var node string
	var quiet, digests bool
	cmd := &cobra.Command{Use: "ls [NAME]", Short: "List images", Example: "  shoal image ls\n  shoal image ls --node node2 -o json", Aliases: []string{"list"}, Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := c.NodeRef(cmd, node)
			if err != nil {
				return err
			}
			resp, err := c.Node().ImageList(rpc.OnNode(cmd.Context(), id), &shoalv1.ImageListRequest{})
			if err != nil {
				return err
			}
			var rows []imageRow
			for _, i := range resp.Images {
				r := toImageRow(i)
				if len(args) == 1 && args[0] != r.Repository && args[0] != r.Repository+":"+r.Tag {
					continue
				}
				rows = append(rows, r)
			}
			if quiet {
				for _, r := range rows {
					fmt.Fprintln(c.Out, shortDigest(r.Digest))
				}
				return nil
			}
			if c.Output == "json" {
				if rows == nil {
					rows = []imageRow{}
				}
				return c.JSON(rows)
			}
			lines := [][]string{{"REPOSITORY", "TAG", "IMAGE ID", "SIZE", "USED BY"}}
			if digests {
				lines[0][2] = "DIGEST"
			}
			for _, r := range rows {
				id := shortDigest(r.Digest)
				if digests {
					id = r.Digest
				}
				used := "-"
				if len(r.InUse) > 0 {
					used = fmt.Sprintf("%d", len(r.InUse))
				}
				lines = append(lines, []string{r.Repository, r.Tag, id, units.HumanSize(float64(r.Size)), used})
			}
			c.Table(lines)
			return nil
		}}
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "only display IDs")
	c.OutputFlag(cmd, "json")
	cmd.Flags().BoolVar(&digests, "digests", false, "show digests")
	c.OnNode(cmd, &node)
	return cmd
}

func imageInspect(c *cli.Env) *cobra.Command {
	var node string
	cmd := &cobra.Command{Use: "inspect IMAGE [IMAGE...]", Short: "Display detailed information on images", Example: "  shoal image inspect web:1.4", Args: cli.AtLeast(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := c.NodeRef(cmd, node)
			if err != nil {
				return err
			}
			var out []any
			for _, a := range args {
				resp, err := c.Node().ImageInspect(rpc.OnNode(cmd.Context(), id), &shoalv1.ImageInspectRequest{Image: a})
				if err != nil {
					return err
				}
				v, err := imageInspection(resp)
				if err != nil {
					return err
				}
				out = append(out, v)
			}
			return c.JSON(out)
		}}
	c.OnNode(cmd, &node)
	return cmd
}

// imageInspection is an image in the fields that docker image inspect has.
func imageInspection(r *shoalv1.ImageInspectResponse) (any, error) {
	var cfg struct {
		Architecture, OS, Author string
		Created                  time.Time
		Config                   json.RawMessage
		RootFS                   struct {
			Type    string
			DiffIDs []string `json:"diff_ids"`
		}
	}
	if err := json.Unmarshal(r.Config, &cfg); err != nil {
		return nil, fmt.Errorf("configuration of image %s: %w", r.Image.Name, err)
	}
	return map[string]any{"Id": r.Image.Digest, "RepoTags": []string{r.Image.Name}, "RepoDigests": []string{r.Image.Ref}, "Created": cfg.Created, "Author": cfg.Author,
		"Architecture": cfg.Architecture, "Os": cfg.OS, "Size": r.Image.Size, "Config": cfg.Config,
		"RootFS": map[string]any{"Type": cfg.RootFS.Type, "Layers": cfg.RootFS.DiffIDs}, "UsedBy": r.Image.InUse}, nil
}
