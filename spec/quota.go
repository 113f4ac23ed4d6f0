package spec

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Quota has amounts by their kinds: what a user's stacks may have together, or what they have.
type Quota map[string]int64

// Kinds of quotas.
const (
	QuotaCPUs      = "cpus"   // 1e9 is one CPU
	QuotaMemory    = "memory" // bytes
	QuotaReplicas  = "replicas"
	QuotaAddresses = "addresses" // of IPv4
	QuotaPorts     = "ports"     // published ones
)

// QuotaKinds returns the kinds of quotas.
func QuotaKinds() []string {
	return []string{QuotaCPUs, QuotaMemory, QuotaReplicas, QuotaAddresses, QuotaPorts}
}

// ParseQuota reads KIND=AMOUNT, like cpus=1.5 or memory=8g.
func ParseQuota(text string) (kind string, amount int64, err error) {
	kind, value, _ := strings.Cut(text, "=")
	kind, value = strings.ToLower(strings.TrimSpace(kind)), strings.TrimSpace(value)
	switch kind {
	case QuotaCPUs:
		amount, err = ParseCPUs(value)
	case QuotaMemory:
		amount, err = ParseBytes(value)
	default:
		amount, err = strconv.ParseInt(value, 10, 64)
	}
	if err != nil || value == "" {
		amount = -1
	}
	return kind, amount, Quota{kind: amount}.Validate()
}

// Validate reports the first kind or amount that is wrong.
func (q Quota) Validate() error {
	for _, kind := range slices.Sorted(maps.Keys(q)) {
		if !slices.Contains(QuotaKinds(), kind) {
			return fmt.Errorf("quota %.40q is unknown: use one of %s", kind, strings.Join(QuotaKinds(), ", "))
		}
		if q[kind] < 0 {
			return fmt.Errorf("quota %s needs an amount of 0 or more, like cpus=1.5, memory=8g or replicas=20", kind)
		}
	}
	return nil
}

// Amount returns the amount of a kind as people write it.
func (q Quota) Amount(kind string) string {
	switch kind {
	case QuotaCPUs:
		return FormatCPUs(q[kind])
	case QuotaMemory:
		for i, unit := range []string{"TiB", "GiB", "MiB", "KiB"} {
			if size := int64(1) << (40 - 10*i); q[kind] >= size {
				return strconv.FormatFloat(math.Round(float64(q[kind])/float64(size)*1000)/1000, 'f', -1, 64) + unit
			}
		}
	}
	return strconv.FormatInt(q[kind], 10)
}
