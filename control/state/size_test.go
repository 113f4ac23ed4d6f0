package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/sizetest"
)

// TestPackageStaysSmall keeps new features out of the central types.
func TestPackageStaysSmall(t *testing.T) {
	sizetest.Check(t, sizetest.Limits{
		Lines: 18700,
		Types: []sizetest.Type{
			{Name: "State", Methods: 338, Fields: 50, Wrappers: []string{"upgrade"}},
			{Name: "planner", Methods: 122, Fields: 14},
		},
		Raises: []sizetest.Raise{
			{What: "methods of State", By: 1, Why: "the accessor of leases"},
			{What: "methods of State", By: 2, Why: "the queries of data and of drains"},
			{What: "methods of State", By: 1, Why: "the accessor of requests"},
			{What: "methods of State", By: 1, Why: "the accessor of slots' addresses"},
			{What: "methods of State", By: 1, Why: "the list of services with backends"},
			{What: "methods of State", By: 3, Why: "the steps that turn encryption on"},
			{What: "methods of State", By: 2, Why: "the mesh's accessor and command"},
			{What: "methods of State", By: 4, Why: "the wrappers nameScopes and upgrade count"},
			{What: "methods of State", By: 2, Why: "the query of services to rebalance"},
			{What: "lines", By: 10, Why: "the cluster's switch of plain TCP"},
			{What: "lines", By: 470, Why: "the nodes' addresses, parked addresses, and the nodes that connect to backends"},
			{What: "lines", By: 30, Why: "lost guards in a forecast, hosts below a wildcard, and the checks of level 23"},
			{What: "lines", By: 210, Why: "names that belong to nodes, and services that follow a removed one"},
			{What: "methods of State", By: 3, Why: "the accessor of the nodes' addresses, and what these and backends need of the state"},
			{What: "fields of State", By: 1, Why: "the nodes' addresses"},
			{What: "fields of State", By: 1, Why: "single writers"},
			{What: "fields of State", By: 1, Why: "requests that take effect once"},
			{What: "fields of State", By: 1, Why: "backends"},
			{What: "fields of State", By: 1, Why: "the steps that turn encryption on"},
			{What: "fields of State", By: 1, Why: "images that are fetched before a stop"},
		},
		Advice: `give the feature a type of its own: see "Where new code goes" in CONTRIBUTING.md`,
	})
}
