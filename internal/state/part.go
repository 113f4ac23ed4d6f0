package state

// A part of the state is a type that owns its data and carries out its commands, as volumes, users and certificates
// do. It uses the rest of the state only through an interface, which lists what it depends on.

// partEnv is what every part may use of the state.
type partEnv interface {
	// Index returns the index of the command that is being applied.
	Index() uint64
	event(typ, action, id, name string, attrs ...string)
	checkID(kind, id string) error
}
