package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/sizetest"
)

// TestPackageStaysSmall keeps new features out of the central types.
func TestPackageStaysSmall(t *testing.T) {
	sizetest.Check(t, sizetest.Limits{
		Branches: 5050,
		Types: []sizetest.Type{
			{Name: "State", Methods: 338, Fields: 50, Wrappers: []string{"upgrade"}},
			{Name: "planner", Methods: 122, Fields: 14},
		},
		Raises: []sizetest.Raise{
			{What: "branches", By: 120, Why: "an update's way back, steps of the clock, and the spread of single replicas"},
			{What: "branches", By: 90, Why: "the runs of jobs with a schedule"},
			{What: "methods of State", By: 3, Why: "the queries of jobs, and whether a deployed service falters"},
			{What: "methods of State", By: 3, Why: "why a replica waits or stays, and the latest stored time"},
			{What: "methods of planner", By: 2, Why: "the spread of single replicas"},
			{What: "methods of State", By: 1, Why: "the accessor of leases"},
			{What: "methods of State", By: 2, Why: "the queries of data and of drains"},
			{What: "methods of State", By: 1, Why: "the accessor of requests"},
			{What: "methods of State", By: 1, Why: "the accessor of slots' addresses"},
			{What: "methods of State", By: 1, Why: "the list of services with backends"},
			{What: "methods of State", By: 3, Why: "the steps that turn encryption on"},
			{What: "methods of State", By: 2, Why: "the mesh's accessor and command"},
			{What: "methods of State", By: 4, Why: "the wrappers nameScopes and upgrade count"},
			{What: "methods of State", By: 2, Why: "the query of services to rebalance"},
			{What: "methods of State", By: 3, Why: "the accessor of the nodes' addresses, and what these and backends need of the state"},
			{What: "methods of State", By: 3, Why: "the review of dismissals, and whether a node follows them"},
			{What: "methods of State", By: 1, Why: "the query of images whose platforms are unknown"},
			{What: "methods of planner", By: 1, Why: "the recall of replicas from failing disks"},
			{What: "branches", By: 41, Why: "shared PID and IPC namespaces, and the names of workers' containers"},
			{What: "methods of State", By: 2, Why: "shared PID and IPC namespaces, and the warnings of workers' names"},
			{What: "fields of State", By: 1, Why: "dismissals"},
			{What: "fields of State", By: 1, Why: "the nodes' addresses"},
			{What: "fields of State", By: 1, Why: "single writers"},
			{What: "fields of State", By: 1, Why: "requests that take effect once"},
			{What: "fields of State", By: 1, Why: "backends"},
			{What: "fields of State", By: 1, Why: "the steps that turn encryption on"},
			{What: "fields of State", By: 1, Why: "images that are fetched before a stop"},
			{What: "branches", By: 55, Why: "the records of stacks' deploys"},
			{What: "methods of State", By: 1, Why: "the accessor of deploys"},
			{What: "fields of State", By: 1, Why: "the records of stacks' deploys"},
			{What: "branches", By: 3, Why: "the warning of a longer grace period"},
		},
		Advice: `give the feature a type of its own: see "Where new code goes" in CONTRIBUTING.md`,
	})
}
