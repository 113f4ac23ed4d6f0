package diskguard

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// outcome returns a channel for the error of a future. abandon ends the wait for it.
//
// Raft never answers a future that is in one of its queues when it shuts down. A future's wait also ends with its field
// ShutdownCh, but the library sets that only for its own futures.
func outcome(f raft.Future) (decided <-chan error, abandon func()) {
	result, ended := make(chan error, 1), make(chan struct{})
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer {
		if field := v.Elem().FieldByName("ShutdownCh"); field.CanSet() {
			field.Set(reflect.ValueOf(ended))
		}
	}
	go func() { result <- f.Error() }()
	return result, func() { close(ended) }
}
