package reserved

import (
	"crypto/sha256"
	"encoding/base32"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// Device names the device of a task or network: a prefix and the ID. An ID that doesn't fit is hashed.
func Device(prefix, id string) string {
	plain := len(id) == spec.IDLen && !strings.ContainsFunc(id, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	})
	if !plain {
		h := sha256.Sum256([]byte(id))
		id = strings.ToLower(base32.StdEncoding.EncodeToString(h[:]))[:spec.IDLen]
	}
	return prefix + id
}

// HostTable names one of an agent's nftables tables in the host's namespace. Each such name begins with "shoal".
func HostTable(instance, suffix string) string {
	if !strings.HasPrefix(instance, "shoal") {
		instance = "shoal-" + instance
	}
	return instance + suffix
}
