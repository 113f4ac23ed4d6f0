// Package logins reads the user's logins for registries from Docker's config.json and its credential helpers.
package logins

import (
	"fmt"

	"github.com/distribution/reference"
	"github.com/docker/cli/cli/config"

	"github.com/shoalnet/shoal/internal/runtime/registryauth"
)

// dockerHub is the key of Docker Hub in config.json.
const dockerHub = "https://index.docker.io/v1/"

// Key returns a registry's key in config.json.
func Key(host string) string {
	switch host {
	case "", "docker.io", "index.docker.io", "registry-1.docker.io":
		return dockerHub
	}
	return host
}

// ForImage returns the user's login for an image's registry, encoded for the API. It returns "" if there is none.
func ForImage(image string) (string, error) {
	ref, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return "", nil // said by who validates it
	}
	cfg, err := config.Load(config.Dir())
	if err != nil {
		return "", fmt.Errorf("logins of registries: %w", err)
	}
	host := reference.Domain(ref)
	a, err := cfg.GetAuthConfig(Key(host))
	if err != nil {
		return "", fmt.Errorf("login of registry %s: %w", host, err)
	}
	if a.Username == "" && a.IdentityToken == "" {
		return "", nil
	}
	return registryauth.Encode(registryauth.Auth{
		Username: a.Username, Password: a.Password, IdentityToken: a.IdentityToken, ServerAddress: host,
	}), nil
}
