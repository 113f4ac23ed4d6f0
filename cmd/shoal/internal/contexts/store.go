// Package contexts keeps the clusters that a machine knows, and connects to them.
package contexts

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/shoalnet/shoal/internal/base/textfile"
)

// Default is the name of the context that stands for this machine's own agent.
const Default = "default"

// Context is how to reach one cluster. It has a key, or SSH.
type Context struct {
	Name     string   `json:"-"`
	Cluster  string   `json:"cluster,omitempty"`
	Managers []string `json:"managers,omitempty"` // ADDRESS:PORT, as the cluster told them last
	// Addrs are further ones, as behind a NAT.
	Addrs []string `json:"addrs,omitempty"`
	Last  string   `json:"last,omitempty"` // the endpoint that answered last

	User        string   `json:"user,omitempty"`
	Key         []byte   `json:"key,omitempty"`         // PKCS #8
	Certificate []byte   `json:"certificate,omitempty"` // DER
	Roots       [][]byte `json:"roots,omitempty"`       // DER
	Docker      bool     `json:"docker,omitempty"`      // Docker's context of the same name follows this one

	SSH []string `json:"ssh,omitempty"` // URLs
}

// Dir returns the directory of the contexts.
func Dir() (string, error) {
	if dir := os.Getenv("SHOAL_CONFIG"); dir != "" {
		return dir, nil
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("there is no place for contexts (%w): set $SHOAL_CONFIG to a directory", err)
	}
	return filepath.Join(dir, "shoal"), nil
}

var validName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.+-]{0,62}$`)

func pathOf(name string) (string, error) {
	if !validName.MatchString(name) || name == Default {
		return "", fmt.Errorf("context name %.40q: use up to 63 letters, digits and characters of _.+-, but not %s",
			name, Default)
	}
	dir, err := Dir()
	return filepath.Join(dir, "contexts", name+".json"), err
}

// Load reads a context. Its error is an os.ErrNotExist if there is none.
func Load(name string) (*Context, error) {
	path, err := pathOf(name)
	if err != nil {
		return nil, err
	}
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, missing(name)
	}
	c := &Context{Name: name}
	if err == nil {
		err = json.Unmarshal(b, c)
	}
	if err != nil {
		return nil, fmt.Errorf("context %s can't be read from %s: %w: remove it, and add it again", name, path, err)
	}
	return c, nil
}

type missing string

func (m missing) Error() string {
	return fmt.Sprintf("no such context: %s: 'shoal context ls' lists all of them", string(m))
}

func (missing) Is(target error) bool { return target == os.ErrNotExist }

// Save writes the context, for its owner alone.
func (c *Context) Save() error {
	path, err := pathOf(c.Name)
	if err != nil {
		return err
	}
	b, _ := json.MarshalIndent(c, "", "  ") // plain values
	if err := write(path, append(b, '\n')); err != nil {
		return fmt.Errorf("save context %s: %w", c.Name, err)
	}
	if c.Docker {
		return c.saveDocker()
	}
	return nil
}

// write replaces a file in one step. Several commands may write it at once.
func write(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".new-")
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name())
	}
	return err
}

// Remove removes a context with its key, also a damaged one.
func Remove(name string) error {
	path, err := pathOf(name)
	if err != nil {
		return err
	}
	c, err := Load(name)
	if errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err == nil && c.Docker {
		if err := c.removeDocker(); err != nil {
			return err
		}
	}
	if Current() == name {
		if err := Use(Default); err != nil {
			return err
		}
	}
	return os.Remove(path)
}

// Names returns the sorted names of the saved contexts.
func Names() (names []string) {
	dir, err := Dir()
	if err != nil {
		return nil
	}
	files, _ := os.ReadDir(filepath.Join(dir, "contexts"))
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name(), ".json"); ok {
			names = append(names, name)
		}
	}
	return names
}

// Current returns the name that Use was given last, or Default.
func Current() string {
	dir, err := Dir()
	if err != nil {
		return Default
	}
	b, _ := os.ReadFile(filepath.Join(dir, "current-context"))
	if name := strings.TrimSpace(textfile.Decode(b)); name != "" {
		return name
	}
	return Default
}

// Use makes a context the current one.
func Use(name string) error {
	dir, err := Dir()
	if err == nil && name != Default {
		_, err = Load(name)
	}
	if err != nil {
		return err
	}
	return write(filepath.Join(dir, "current-context"), []byte(name+"\n"))
}
