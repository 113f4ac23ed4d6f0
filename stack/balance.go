package stack

import (
	"fmt"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/spec"
)

// shoalKey is the key under deploy that has options of services that Docker lacks. 'docker stack'
// rejects it.
const shoalKey = "x-shoal"

// shoalKeys returns how a service's connections are balanced, and what a replica does without its volume. The keys
// are the names of the flags of 'shoal svc create'.
func shoalKeys(d types.DeployConfig) (out spec.Balance, onMissingVolume string, err error) {
	x, ok := d.Extensions[shoalKey]
	if !ok || x == nil {
		return out, "", nil
	}
	keys, ok := x.(map[string]any)
	if !ok {
		return out, "", wrong("deploy."+shoalKey, "use a mapping, like lb: hash")
	}
	for _, k := range slices.Sorted(maps.Keys(keys)) {
		var words []string
		switch v := keys[k].(type) {
		case []any:
			for _, w := range v {
				words = append(words, fmt.Sprint(w))
			}
		case nil:
			continue
		default:
			words = []string{fmt.Sprint(v)}
		}
		var err error
		switch {
		case k == "prefer":
			out.Prefer, err = spec.ParsePrefer(words)
		case len(words) != 1:
			err = fmt.Errorf("use one value")
		case k == "lb":
			out.Mode, err = spec.ParseBalanceMode(words[0])
		case k == "affinity":
			out.Affinity, err = spec.ParseAffinity(words[0])
		case k == "weight-label":
			out.Weight, err = spec.ParseWeight(words[0])
		case k == "on-missing-volume":
			onMissingVolume, err = spec.ParseOnMissingVolume(words[0])
		default:
			err = fmt.Errorf("unknown key: use lb, affinity, weight-label, prefer or on-missing-volume")
		}
		if err != nil {
			return out, "", wrong("deploy."+shoalKey+"."+k, "%w", err)
		}
	}
	return out, onMissingVolume, nil
}
