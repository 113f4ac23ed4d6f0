package containers

import "cmp"

// builtInIDs has the IDs that Docker's API shows for the networks whose own ID is their name. Tools compare a wanted
// name with the beginning of each ID, and would take "br" for the bridge. No other ID has the digit 0.
var builtInIDs = map[string]string{
	Bridge: "000000000001", "host": "000000000002", "none": "000000000003", "ingress": "000000000004",
}

// ShownID returns the ID that Docker's API shows for a network.
func ShownID(id string) string { return cmp.Or(builtInIDs[id], id) }

// NetworkRef returns the name of a built-in network for its ShownID, and other references unchanged.
func NetworkRef(ref string) string {
	for name, id := range builtInIDs {
		if ref == id {
			return name
		}
	}
	return ref
}
