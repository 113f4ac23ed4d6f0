package outlook

import "github.com/shoalnet/shoal/spec"

func (c Cluster) meshIsolation() []Change {
	cluster := c.Shown.GetCluster()
	if !cluster.GetMesh() || cluster.GetMeshIsolation() == spec.IsolationOn {
		return nil
	}
	return []Change{{
		Kind: "cluster", Name: cluster.GetId(), Text: "tasks will reach only published ports and routes at other nodes' addresses in the mesh",
		Hint: "If tasks need a program of another host, make it the --backend of a service.",
	}}
}
