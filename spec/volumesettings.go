package spec

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Bounds of [VolumeSettings.Standby].
const (
	MinStandby = 10 * time.Second
	MaxStandby = 24 * time.Hour
)

// Values of the setting failover.
const (
	FailoverManual = "manual"
	FailoverAuto   = "auto"
)

// VolumeSettings says how a service's volume survives the loss of its node. Changing them replaces no task.
type VolumeSettings struct {
	// Name is the source of a mount that the service writes to. It may be a template.
	Name string `json:"name,omitempty" level:"30"`
	// Standby is how old the copy on another node may get; 0: there is none.
	Standby time.Duration `json:"standby,omitempty" level:"30"`
	// AutoFailover starts the replica on that copy when its node is down and its lease has run out.
	AutoFailover bool   `json:"auto_failover,omitempty" level:"30"`
	Backup       Backup `json:"backup,omitzero" level:"30"`
}

// Backup says when and where restic saves a volume, or the managers' state. The zero value is none.
type Backup struct {
	Schedule   string `json:"schedule,omitempty" level:"30"`   // as in a crontab
	Repository string `json:"repository,omitempty" level:"30"` // as for restic
	Secret     string `json:"secret,omitempty" level:"30"`     // name of the one with the repository's password
	Keep       string `json:"keep,omitempty" level:"30"`       // see [ParseKeep]; empty: DefaultKeep
}

// Defaults of a [Backup].
const (
	DefaultBackupSchedule = "30 3 * * *"
	DefaultKeep           = "last=7,daily=7,weekly=4,monthly=6"
)

// maxRepository is the most bytes of a repository's address.
const maxRepository = 1024

// On reports whether backups are made.
func (b Backup) On() bool { return b != Backup{} }

// Times returns the schedule, or its default.
func (b Backup) Times() string { return cmp.Or(b.Schedule, DefaultBackupSchedule) }

var (
	repositoryKind = regexp.MustCompile(`^(/|(sftp|rest|s3|swift|b2|azure|gs|rclone):.)`)
	urlPassword    = regexp.MustCompile(`://[^/@]*:[^@]*@`)
)

// ValidateRepository checks the address of a restic repository.
func ValidateRepository(address string) error {
	switch {
	case urlPassword.MatchString(address):
		return errors.New("the repository's address has a password, which every user could read: " +
			"put RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD into the secret")
	case len(address) > maxRepository || strings.ContainsAny(address, "\x00\n"):
		return fmt.Errorf("a repository's address is one line of %d bytes at most", maxRepository)
	case !repositoryKind.MatchString(address):
		return fmt.Errorf("repository %.80q: use an absolute path, or an address of restic like s3:https://HOST/BUCKET", address)
	}
	return nil
}

// Validate leaves the schedule to the leader: managers may know different time zones.
func (b Backup) Validate() error {
	switch {
	case !b.On():
		return nil
	case b.Repository == "" || b.Secret == "":
		return errors.New("a backup needs a repository, and a secret with its password")
	case len(b.Schedule) > maxSchedule || len(b.Keep) > maxSchedule || len(b.Secret) > maxSchedule:
		return fmt.Errorf("a backup's schedule, secret and keep can each have %d bytes", maxSchedule)
	}
	_, err := ParseKeep(b.Keep)
	return cmp.Or(ValidateRepository(b.Repository), err)
}

// ParseKeep returns how many backups are kept of each of restic's periods. A plain number stands for last=N.
func ParseKeep(text string) (map[string]int, error) {
	out := map[string]int{}
	for item := range strings.SplitSeq(cmp.Or(text, DefaultKeep), ",") {
		period, count, named := strings.Cut(strings.TrimSpace(item), "=")
		if !named {
			period, count = "last", period
		}
		n, _ := strconv.Atoi(count)
		known := slices.Contains([]string{"last", "hourly", "daily", "weekly", "monthly", "yearly"}, period)
		if !known || n < 1 || out[period] > 0 {
			return nil, fmt.Errorf("keep %.80q: use a number from 1, or one for each of last, hourly, daily, weekly, monthly or yearly, "+
				"like daily=7,weekly=4", text)
		}
		out[period] = n
	}
	return out, nil
}

// ParseStandby reads the age of a standby. off and 0 are none.
func ParseStandby(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if text == "off" || err == nil && d == 0 {
		return 0, nil
	}
	if err != nil {
		return 0, standbyError(strconv.Quote(text))
	}
	return d, validateStandby(d)
}

func validateStandby(d time.Duration) error {
	if d < MinStandby || d > MaxStandby || d%time.Millisecond != 0 {
		return standbyError(d.String())
	}
	return nil
}

func standbyError(value string) error {
	return fmt.Errorf("standby %.40s: use an age from 10s to 24h, like 1m, or off", value)
}

// ParseFailover reports whether the setting failover is FailoverAuto.
func ParseFailover(text string) (auto bool, err error) {
	if text != FailoverAuto && text != FailoverManual {
		return false, fmt.Errorf("failover %.40q: use %s or %s", text, FailoverManual, FailoverAuto)
	}
	return text == FailoverAuto, nil
}

// Writes reports whether the service writes to a named volume of its node, by the source of its mount.
func (s ServiceSpec) Writes(source string) bool {
	return slices.ContainsFunc(s.Task.Mounts, func(m Mount) bool { return m.local() && m.Source == source && !m.ReadOnly })
}

// VolumeSettings returns the settings of a mount's source.
func (s ServiceSpec) VolumeSettings(source string) VolumeSettings {
	if i := slices.IndexFunc(s.Volumes, func(v VolumeSettings) bool { return v.Name == source }); i >= 0 {
		return s.Volumes[i]
	}
	return VolumeSettings{Name: source}
}

// SetVolume gives a volume its settings. An automatic failover makes the service a single writer.
func (s *ServiceSpec) SetVolume(v VolumeSettings) {
	s.Volumes = slices.DeleteFunc(slices.Clone(s.Volumes), func(o VolumeSettings) bool { return o.Name == v.Name })
	if v != (VolumeSettings{Name: v.Name}) {
		s.Volumes = append(s.Volumes, v)
	}
	slices.SortFunc(s.Volumes, func(a, b VolumeSettings) int { return cmp.Compare(a.Name, b.Name) })
	if len(s.Volumes) == 0 {
		s.Volumes = nil
	}
	s.Task.SingleWriter = s.Task.SingleWriter || v.AutoFailover && !s.SharesFiles
}

// HasStandby reports whether a volume of the service has one.
func (s ServiceSpec) HasStandby() bool {
	return slices.ContainsFunc(s.Volumes, func(v VolumeSettings) bool { return v.Standby > 0 })
}

// VolumeIn returns the name that a mount's source has in a slot, or "" if that changes with the task or its node.
func (s Service) VolumeIn(slot int, source string) string {
	name, _, _ := s.source(Mount{Source: source}, slot)
	return name
}

func (s ServiceSpec) validateVolumes() error {
	seen := map[string]bool{}
	for _, v := range s.Volumes {
		err := cmp.Or(s.validateVolume(v), v.Backup.Validate())
		if seen[v.Name] {
			err = errors.New("it has its settings twice")
		}
		seen[v.Name] = true
		if err != nil {
			return fmt.Errorf("volume %.80s: %w", v.Name, err)
		}
	}
	return nil
}

func (s ServiceSpec) validateVolume(v VolumeSettings) error {
	const needs = "a standby or a backup needs "
	switch {
	case !s.Writes(v.Name):
		return errors.New(needs + "a named volume without options that the service writes to")
	case s.Global() || (Service{Spec: s}).VolumeIn(1, v.Name) == "":
		return errors.New(needs + "a volume that moves with its replica, and this one belongs to its node or its task")
	case s.OnMissingVolume == MissingVolumeEmpty:
		return errors.New(needs + "replicas that stay with their data: remove on-missing-volume")
	case v.AutoFailover && v.Standby == 0:
		return errors.New("an automatic failover needs a standby: set both")
	case v.AutoFailover && !s.Task.SingleWriter:
		return errors.New("an automatic failover needs a single writer, so that the old replica has stopped: set single-writer")
	case v.Standby != 0:
		return validateStandby(v.Standby)
	}
	return nil
}

// Standby is a copy of a replica's volumes on another node, which that node keeps up to date.
type Standby struct {
	ID      string   `json:"id,omitempty" level:"30"`
	Volumes []string `json:"volumes,omitempty" level:"30"`
	From    string   `json:"from,omitempty" level:"30"` // node ID
	To      string   `json:"to,omitempty" level:"30"`   // node ID
	// Ready is set while To has a complete copy.
	Ready bool `json:"ready,omitempty" level:"30"`
	// Refused says why the files on From aren't taken for the successors of the copy's.
	Refused string `json:"refused,omitempty" level:"30"`
	// Renewed is the Raft index at which a move or an import last gave the source new files.
	Renewed uint64 `json:"renewed,omitempty" level:"30"`
	Version uint64 `json:"version,omitempty" level:"30"`
}

// BackupRecord is what the managers keep of the backups of a volume, or of their own state. Its times are in Unix
// milliseconds.
type BackupRecord struct {
	Volume string `json:"volume,omitempty" level:"30"` // empty: the managers' state
	// Passed is the time up to which the schedule has had its backups.
	Passed int64 `json:"passed,omitempty" level:"30"`
	// Asked counts the users' requests for a backup, and Answered those that one has followed.
	Asked    int `json:"asked,omitempty" level:"30"`
	Answered int `json:"answered,omitempty" level:"30"`
	// Saved is when the last good backup began; 0: there is none. Snapshot is its ID in the repository.
	Saved    int64  `json:"saved,omitempty" level:"30"`
	Snapshot string `json:"snapshot,omitempty" level:"30"`
	// Failure says why the last try has failed.
	Failure string `json:"failure,omitempty" level:"30"`
}

// BackupSubject names what a backup saves, like "volume pg". An empty volume stands for the managers' state.
func BackupSubject(volume string) string {
	if volume == "" {
		return "the managers' state"
	}
	return "volume " + volume
}
