package script

import (
	"path/filepath"

	"github.com/shoalnet/shoal/internal/testkit/expiry"
)

// expire makes the certificates of machines that are off expire. Its first argument is a snapshot, which has the CA's key.
func (s *scenario) expire(args []string) {
	for _, name := range args[1:] {
		s.Check(expiry.Expire([]byte(s.ReadFile(args[0])), filepath.Join(s.Getenv("MACHINES"), s.named(name).Name)))
	}
}
