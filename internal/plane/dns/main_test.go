package dns

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }
