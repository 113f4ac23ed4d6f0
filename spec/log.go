package spec

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
)

// Defaults and bounds of LogConfig. The defaults are 30 MB a task, rather than Docker's
// one file without a bound, which fills disks.
const (
	DefaultLogSize  = 10 << 20
	DefaultLogFiles = 3
	MinLogSize      = 4 * MaxLogLine
	MaxLogSize      = 1 << 40
	MaxLogFiles     = 1000
)

// Log drivers, in Docker's words. All but LogNone keep the output in files on the node.
const (
	LogJSONFile = "json-file"
	LogLocal    = "local"
	LogNone     = "none"
	LogJournald = "journald" // also sends it to the node's journal
	LogSyslog   = "syslog"   // also sends it to a syslog server
)

// LogDrivers returns the names of all log drivers.
func LogDrivers() []string { return []string{LogJournald, LogJSONFile, LogLocal, LogNone, LogSyslog} }

// LogConfig is how a node keeps a task's output: in Files files of Size bytes, of which
// the oldest is dropped for another. 0: the default.
type LogConfig struct {
	Driver string `json:"driver,omitempty" level:"3"` // empty: LogJSONFile
	Size   int64  `json:"size,omitempty" level:"3"`
	Files  int    `json:"files,omitempty" level:"3"`

	// Tag is the name under which LogJournald and LogSyslog send lines: see [LogConfig.ExpandTag].
	Tag string `json:"tag,omitempty" level:"10"`
	// Address, Facility and Format are the options of LogSyslog.
	Address  string `json:"address,omitempty" level:"10"`
	Facility string `json:"facility,omitempty" level:"10"`
	Format   string `json:"format,omitempty" level:"10"`
	// Labels and Env name the labels and variables that LogJournald adds to each line, with commas between them.
	Labels string `json:"labels,omitempty" level:"10"`
	Env    string `json:"env,omitempty" level:"10"`
}

// OnlyFiles reports whether the driver keeps the output in files and does nothing else.
func (c LogConfig) OnlyFiles() bool {
	return c.Driver == "" || c.Driver == LogJSONFile || c.Driver == LogLocal
}

// NeedsLevel returns the feature level that the driver needs.
func (c LogConfig) NeedsLevel() (level int, what string) {
	if !c.OnlyFiles() {
		return levels.V0_3, "driver " + c.Driver
	}
	return 0, ""
}

// logOption is an option of drivers that send lines elsewhere.
type logOption struct {
	key     string
	value   *string
	drivers []string
}

func (c *LogConfig) sendOptions() []logOption {
	return []logOption{
		{"tag", &c.Tag, []string{LogJournald, LogSyslog}},
		{"syslog-address", &c.Address, []string{LogSyslog}},
		{"syslog-facility", &c.Facility, []string{LogSyslog}},
		{"syslog-format", &c.Format, []string{LogSyslog}},
		{"labels", &c.Labels, []string{LogJournald}},
		{"env", &c.Env, []string{LogJournald}},
	}
}

// ParseLog reads Docker's --log-driver and --log-opt KEY=VALUE.
func ParseLog(driver string, opts []string) (LogConfig, error) {
	c := LogConfig{Driver: driver}
	for _, o := range opts {
		k, v, ok := strings.Cut(o, "=")
		if !ok {
			return LogConfig{}, fmt.Errorf("log option %q: want KEY=VALUE, such as max-size=10m", o)
		}
		if err := c.SetOption(k, v); err != nil {
			return LogConfig{}, err
		}
	}
	return c, c.Validate()
}

// SetOption sets one of Docker's --log-opt. Whether it suits the driver is for Validate to say.
func (c *LogConfig) SetOption(key, value string) error {
	o := key + "=" + value
	switch key {
	case "max-size":
		n, err := ParseBytes(value)
		if err != nil {
			return fmt.Errorf("log option %q: %w", o, err)
		}
		if n == 0 { // which stands for the default
			return fmt.Errorf("log option %q: a file must have room for some lines: use %d bytes or more", o, MinLogSize)
		}
		c.Size = n
		return nil
	case "max-file":
		n, err := strconv.Atoi(value)
		if err != nil || n < 1 {
			return fmt.Errorf("log option %q: want a number of files, 1 to %d", o, MaxLogFiles)
		}
		c.Files = n
		return nil
	}
	for _, known := range c.sendOptions() {
		if known.key == key {
			*known.value = value
			return nil
		}
	}
	return fmt.Errorf("log option %q is unknown: use max-size or max-file; with journald also tag, labels or env; "+
		"with syslog also tag, syslog-address, syslog-facility or syslog-format", o)
}

// Validate reports the first thing wrong.
func (c LogConfig) Validate() error {
	switch {
	case c.Driver != "" && !slices.Contains(LogDrivers(), c.Driver):
		return fmt.Errorf("log driver %q: not supported: use one of %s", c.Driver, strings.Join(LogDrivers(), ", "))
	case c.Size != 0 && (c.Size < MinLogSize || c.Size > MaxLogSize):
		return fmt.Errorf("log files of %d bytes: use %d to %d", c.Size, MinLogSize, int64(MaxLogSize))
	case c.Files < 0 || c.Files > MaxLogFiles:
		return fmt.Errorf("%d log files: use 1 to %d", c.Files, MaxLogFiles)
	case c.Driver == LogNone && (c.Size != 0 || c.Files != 0):
		return errors.New("log driver none keeps no files: leave max-size and max-file out")
	}
	for _, o := range c.sendOptions() {
		if *o.value != "" && !slices.Contains(o.drivers, c.Driver) {
			return fmt.Errorf("log option %s needs the log driver %s", o.key, strings.Join(o.drivers, " or "))
		}
	}
	return c.validateSending()
}

// Limits are the bytes of a file and the number of files, with defaults applied, also for
// what Validate refuses: an older or a damaged record.
func (c LogConfig) Limits() (size int64, files int) {
	if c.Validate() != nil {
		c = LogConfig{}
	}
	if c.Size == 0 {
		c.Size = DefaultLogSize
	}
	if c.Files == 0 {
		c.Files = DefaultLogFiles
	}
	return c.Size, c.Files
}

// Options are Docker's --log-opt, by key.
func (c LogConfig) Options() map[string]string {
	out := map[string]string{}
	if c.Size > 0 {
		out["max-size"] = strconv.FormatInt(c.Size, 10)
	}
	if c.Files > 0 {
		out["max-file"] = strconv.Itoa(c.Files)
	}
	for _, o := range c.sendOptions() {
		if *o.value != "" {
			out[o.key] = *o.value
		}
	}
	return out
}

// String is the options for people: "max-file=3 max-size=10485760".
func (c LogConfig) String() string {
	opts := c.Options()
	var out []string
	for _, k := range slices.Sorted(maps.Keys(opts)) {
		out = append(out, k+"="+opts[k])
	}
	return strings.Join(out, " ")
}
