package contexts

import (
	"encoding/pem"
	"fmt"
	"path/filepath"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/context/store"
)

// description marks the contexts of Docker that follow one of Shoal.
const description = "kept by 'shoal context'"

// dockerEndpoint is the name of the one endpoint of Docker's contexts.
const dockerEndpoint = "docker"

func dockerStore() *store.ContextStore {
	return store.New(filepath.Join(config.Dir(), "contexts"), store.NewConfig(nil))
}

// CheckDocker returns an error if Docker has another context of this one's name.
func (c *Context) CheckDocker() error {
	there, err := dockerStore().GetMetadata(c.Name)
	if about, _ := there.Metadata.(map[string]any); err == nil && about["Description"] != description {
		return fmt.Errorf("the docker command has a context %s already: remove it with 'docker context rm %[1]s'", c.Name)
	}
	return nil
}

// saveDocker gives Docker's context the certificate, and the manager that answered last.
func (c *Context) saveDocker() error {
	endpoints := c.Endpoints()
	if err := c.CheckDocker(); err != nil || len(endpoints) == 0 {
		return err
	}
	var roots []byte
	for _, der := range c.Roots {
		roots = append(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	s := dockerStore()
	err := s.CreateOrUpdate(store.Metadata{
		Name: c.Name, Metadata: map[string]any{"Description": description},
		Endpoints: map[string]any{dockerEndpoint: map[string]any{"Host": "tcp://" + endpoints[0], "SkipTLSVerify": false}},
	})
	if err == nil {
		err = s.ResetEndpointTLSMaterial(c.Name, dockerEndpoint, &store.EndpointTLSData{Files: map[string][]byte{
			"ca.pem":   roots,
			"cert.pem": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate}),
			"key.pem":  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: c.Key}),
		}})
	}
	if err != nil {
		return fmt.Errorf("write Docker's context %s: %w", c.Name, err)
	}
	return nil
}

func (c *Context) removeDocker() error {
	if c.CheckDocker() != nil {
		return nil // it is somebody else's now
	}
	if err := dockerStore().Remove(c.Name); err != nil {
		return fmt.Errorf("remove Docker's context %s: %w", c.Name, err)
	}
	return nil
}
