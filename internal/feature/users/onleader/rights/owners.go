package rights

import (
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// StackOfVolume returns the stack that a volume belongs to, or "".
func StackOfVolume(st *state.State, name string) string {
	s := Of(st, spec.User{})
	for _, stack := range s.volumeLabels(name)[name] {
		return stack
	}
	return s.stackByName(name)
}

// StackOfImage returns the stack that an image is named after, or "".
func StackOfImage(st *state.State, image string) string { return access.ImageStack(image, st.Stacks()) }
