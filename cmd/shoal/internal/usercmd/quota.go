package usercmd

import (
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// parseQuota reads the values of --quota. It returns nil for none.
func parseQuota(texts []string) (q spec.Quota, _ error) {
	for _, text := range texts {
		kind, amount, err := spec.ParseQuota(text)
		if err != nil {
			return nil, err
		}
		if q == nil {
			q = spec.Quota{}
		}
		q[kind] = amount
	}
	return q, nil
}

// quotaJSON is the JSON form of one kind of a quota.
type quotaJSON struct {
	Allowed float64 `json:"allowed"` // CPUs, bytes, or a count
	Used    float64 `json:"used"`
}

func quotaOf(u *shoalv1.User) map[string]quotaJSON {
	out := map[string]quotaJSON{}
	for kind, most := range u.Quota {
		unit := 1.0
		if kind == spec.QuotaCPUs {
			unit = 1e9
		}
		out[kind] = quotaJSON{float64(most) / unit, float64(u.Used[kind]) / unit}
	}
	return out
}

// quotaText returns a user's quota like "replicas=3/20".
func quotaText(u *shoalv1.User) string {
	var out []string
	for _, kind := range spec.QuotaKinds() {
		if _, has := u.Quota[kind]; has {
			out = append(out, kind+"="+spec.Quota(u.Used).Amount(kind)+"/"+spec.Quota(u.Quota).Amount(kind))
		}
	}
	return joined(out)
}
