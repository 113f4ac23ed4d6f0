package volumecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/spec"
)

// Backup returns the command 'backup'.
func Backup(c *cli.Env) *cobra.Command {
	cmd := cli.Group("backup", "Manage the backups of volumes and of the managers' state", nil,
		backupSet(c), backupUnset(c), backupRun(c), backupLs(c), backupRestore(c))
	cmd.Example = "  shoal backup set --repository s3:https://s3.example.com/backups --secret restic pg\n  shoal backup ls pg"
	return cmd
}

// onSubject has a command take a volume, or --managers. do gets an empty name for that.
func onSubject(cmd *cobra.Command, do func(ctx context.Context, volume string) error) *cobra.Command {
	managers := cmd.Flags().Bool("managers", false, "the managers' state instead of a volume")
	cmd.Use, cmd.Args = cmd.Use+" [VOLUME]", cobra.MaximumNArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *managers == (len(args) == 1) {
			return cli.UsageError(cmd, errors.New("name a volume, or use --managers"))
		}
		if *managers {
			return do(cmd.Context(), "")
		}
		if args[0] == "" {
			return spec.ValidateVolumeName("")
		}
		return do(cmd.Context(), args[0])
	}
	return cmd
}

// changeBackup changes the backup settings of a volume, or of the managers' state.
func changeBackup(ctx context.Context, c *cli.Env, volume string, change func(*spec.Backup)) (err error) {
	if volume != "" {
		err = changeSettings(ctx, c, volume, false, func(v *spec.VolumeSettings) { change(&v.Backup) })
	} else {
		err = c.API().ChangeManagersBackup(ctx, change)
	}
	if err == nil {
		fmt.Fprintln(c.Out, cmp.Or(volume, "managers"))
	}
	return err
}

func repositoryFlags(cmd *cobra.Command, b *spec.Backup) {
	cmd.Flags().StringVar(&b.Repository, "repository", "", "restic's repository, like s3:https://HOST/BUCKET or /mnt/backup")
	cmd.Flags().StringVar(&b.Secret, "secret", "", "secret with the repository's password and login")
}

func backupSet(c *cli.Env) *cobra.Command {
	var asked spec.Backup
	cmd := &cobra.Command{
		Use: "set", Short: "Have backups made on a schedule",
		Long: `Set has restic save a volume, or the managers' state, on a schedule. It first tries the
repository from the nodes, and creates it if there is none. Flags that you leave out stay.

The secret is the repository's password, or has lines like RESTIC_PASSWORD=… and
AWS_ACCESS_KEY_ID=…. Keep a copy outside the cluster: no backup can be read without it.`,
		Example: "  shoal backup set --repository s3:https://s3.example.com/backups --secret restic pg\n" +
			"  shoal backup set --schedule @hourly --keep hourly=24,daily=7 pg",
	}
	repositoryFlags(cmd, &asked)
	cmd.Flags().StringVar(&asked.Schedule, "schedule", "", `times as in a crontab, in UTC (default "`+spec.DefaultBackupSchedule+`")`)
	cmd.Flags().StringVar(&asked.Keep, "keep", "", "how many to keep, like 7 (default "+spec.DefaultKeep+")")
	return onSubject(cmd, func(ctx context.Context, volume string) error {
		if !asked.On() {
			return cli.UsageError(cmd, errors.New("name a --repository and a --secret, or what to change"))
		}
		return changeBackup(ctx, c, volume, func(b *spec.Backup) {
			b.Repository, b.Secret = cmp.Or(asked.Repository, b.Repository), cmp.Or(asked.Secret, b.Secret)
			b.Schedule, b.Keep = cmp.Or(asked.Schedule, b.Schedule), cmp.Or(asked.Keep, b.Keep)
		})
	})
}

func backupUnset(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "unset", Short: "Have no more backups made; the repository keeps its own", Example: "  shoal backup unset pg"}
	return onSubject(cmd, func(ctx context.Context, volume string) error {
		return changeBackup(ctx, c, volume, func(b *spec.Backup) { *b = spec.Backup{} })
	})
}

func backupRun(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "run", Short: "Make a backup now, and print its ID", Example: "  shoal backup run pg"}
	return onSubject(cmd, func(ctx context.Context, volume string) error {
		done := c.Progress("saving " + spec.BackupSubject(volume))
		id, err := c.API().RunBackup(ctx, volume)
		done()
		if err == nil {
			fmt.Fprintln(c.Out, id)
		}
		return err
	})
}

// backupJSON is the JSON form of a backup.
type backupJSON struct {
	ID      string    `json:"id"`
	Time    time.Time `json:"time"`
	Foreign bool      `json:"other_cluster"`
}

func backupTime(b *shoalv1.SavedBackup) string {
	return time.UnixMilli(b.GetTimeMs()).Format(time.DateTime + " MST")
}

func backupLs(c *cli.Env) *cobra.Command {
	type saved = *shoalv1.SavedBackup
	l := &output.Listing[saved]{
		ID: saved.GetId,
		JSON: func(b saved) (any, error) {
			return backupJSON{b.GetId(), view.Instant(b.GetTimeMs()), b.GetForeign()}, nil
		},
		Columns: []output.Column[saved]{
			{Head: "ID", Text: saved.GetId},
			{Head: "TIME", Text: backupTime},
			{Head: "CREATED", Text: func(b saved) string { return output.Ago(b.GetTimeMs()) }},
			{Head: "CLUSTER", Text: func(b saved) string { return map[bool]string{false: "this", true: "another"}[b.GetForeign()] }},
		},
		Filters: map[string]func(saved, string) bool{"id": func(b saved, v string) bool { return output.NameMatches(b.GetId(), v) }},
	}
	var from spec.Backup
	cmd := &cobra.Command{
		Use: "ls", Short: "List backups, the oldest first", Aliases: []string{"list"},
		Example: "  shoal backup ls pg\n  shoal backup ls --repository s3:https://s3.example.com/backups --secret restic pg",
	}
	repositoryFlags(cmd, &from)
	l.AddFlags(c, cmd)
	return onSubject(cmd, func(ctx context.Context, volume string) error {
		all, err := c.Control().ListBackups(ctx, &shoalv1.ListBackupsRequest{Volume: volume, From: api.Backup(from)})
		if err != nil {
			return err
		}
		return l.Print(c, cmd, all.GetBackups())
	})
}

func backupRestore(c *cli.Env) *cobra.Command {
	var from spec.Backup
	var node, to string
	cmd := &cobra.Command{
		Use: "restore VOLUME [ID]", Short: "Replace a volume's files with those of a backup", Args: cobra.RangeArgs(1, 2),
		Long: `Restore replaces all files of a volume with those of its newest backup, or of the one with
that ID. The volume is created if it doesn't exist, and stays unchanged if the restore fails.
First stop the tasks that use it. In a new cluster, name the --repository and the --secret.`,
		Example: "  shoal backup restore pg\n  shoal backup restore --to pg-trial pg 4f8a21c3",
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			req := &shoalv1.RestoreBackupRequest{Volume: args[0], From: api.Backup(from), To: cmp.Or(to, args[0])}
			if len(args) == 2 {
				req.Snapshot = args[1]
			}
			err := cmp.Or(spec.ValidateVolumeName(req.GetVolume()), spec.ValidateVolumeName(req.GetTo()))
			if err == nil {
				req.Node, err = backupNode(ctx, c, req.GetTo(), node, true)
			}
			if err == nil && req.GetNode() == "" {
				req.Node, err = c.Self(ctx)
			}
			if err != nil {
				return err
			}
			done := c.Progress("restoring volume " + req.GetTo())
			resp, err := c.Control().RestoreBackup(ctx, req)
			done()
			if err != nil {
				return err
			}
			fmt.Fprintf(c.Err, "note: restored the backup %s of %s\n", resp.GetRestored().GetId(), backupTime(resp.GetRestored()))
			fmt.Fprintln(c.Out, req.GetTo())
			return nil
		},
	}
	repositoryFlags(cmd, &from)
	cmd.Flags().StringVar(&to, "to", "", "volume that gets the files, to try a backup (default: the same)")
	onVolumeNode(c, cmd, &node)
	return cmd
}
