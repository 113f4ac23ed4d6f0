// Package registryauth encodes a login for a registry, as the command line sends it to the nodes.
package registryauth

import (
	"encoding/base64"
	"encoding/json"
)

// Auth holds the fields of Docker's header X-Registry-Auth.
type Auth struct {
	Username      string `json:"username,omitempty"`
	Password      string `json:"password,omitempty"`
	IdentityToken string `json:"identitytoken,omitempty"`
	ServerAddress string `json:"serveraddress,omitempty"`
}

// Encode returns a login in the form that the API carries.
func Encode(a Auth) string {
	b, _ := json.Marshal(a) // strings can't fail
	return base64.URLEncoding.EncodeToString(b)
}
