package spec

// A Dismissal names an endpoint whose task the managers have replaced or removed while its node was down. That node may
// not know it, and may still announce the endpoint.
type Dismissal struct {
	Task    string `json:"task"`    // ID
	Network string `json:"network"` // ID
}

// Key returns the [Endpoint.Key] of the endpoint.
func (d Dismissal) Key() string { return d.Task + "/" + d.Network }
