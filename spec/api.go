package spec

import (
	"cmp"
	"fmt"
	"path"
	"strings"
)

// APIReadOnly is the value of [Container.API] that gives a container a socket of Docker's API for service discovery.
const APIReadOnly = "read-only"

// LabelAPI is the label of a service or container that sets [Container.API].
const LabelAPI = "net.shoal.api"

// DockerSocketPath is where programs look for Docker's socket.
const DockerSocketPath = "/var/run/docker.sock"

// ParseAPI reads the value of --api. It returns "" for none.
func ParseAPI(text string) (string, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case APIReadOnly:
		return APIReadOnly, nil
	case "", "none":
		return "", nil
	}
	return "", fmt.Errorf("API %.80q is unknown: use %s or none", text, APIReadOnly)
}

// TakeAPILabel gives a task the API that its labels, or those of its service, ask for.
func (t *TaskSpec) TakeAPILabel(service map[string]string) error {
	for _, labels := range []map[string]string{t.Labels, service} {
		asked, err := ParseAPI(labels[LabelAPI])
		if err != nil {
			return fmt.Errorf("label %s: %w", LabelAPI, err)
		}
		t.API = cmp.Or(t.API, asked)
	}
	return nil
}

// OfDockerSocket reports whether the mount is one that a container with an API gets its own socket for.
func (m Mount) OfDockerSocket() bool {
	return m.Type == MountBind && path.Base(m.Source) == path.Base(DockerSocketPath) && !strings.Contains(m.Source, "{{")
}
