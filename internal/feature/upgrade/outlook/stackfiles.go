package outlook

import (
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// stackFiles names each stack, because only its files tell what their next deploy changes.
func (c Cluster) stackFiles() (out []Change) {
	stacks := map[string]bool{}
	for i := range c.Services {
		stacks[spec.StackOf(c.Services[i].Spec.Labels)] = true
	}
	delete(stacks, "")
	for _, name := range slices.Sorted(maps.Keys(stacks)) {
		out = append(out, Change{
			Kind: "stack", Name: name, Text: "its next deploy obeys or refuses the lines that have been ignored, like restart and network_mode",
			Hint: "Run 'stack deploy --dry-run' with the new binary, and delete the lines that you don't mean.",
		})
	}
	return out
}

// loadedImage names a service that runs another image than the one that was loaded under its tag.
func (c Cluster) loadedImage(v *spec.Service) (text, hint string) {
	tag, digest, pinned := strings.Cut(v.Spec.Task.Image, "@")
	if loaded := c.Loaded[tag]; !pinned || loaded == "" || loaded == digest {
		return "", ""
	}
	return "its next deploy takes the image that was loaded as " + tag + ", unless the registry's was built after that load",
		"To keep the registry's image, write 'pull_policy: always'."
}
