package process

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	goruntime "runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/process/internal/logsend"
	"github.com/shoalnet/shoal/spec"
)

// nodeNetFD is the node's network namespace, in the shim of a task with the log driver syslog.
const nodeNetFD = 4

// sendRest is how long the end of a task waits for its last lines to be sent.
const sendRest = time.Second

// shimFiles returns the files that a task's shim needs beside the first. The caller closes them.
func shimFiles(t runtime.Task) ([]*os.File, error) {
	if t.Spec.Log.Driver != spec.LogSyslog {
		return nil, nil
	}
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()
	f, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	return []*os.File{f}, nil
}

// startLogDriver has the shim send the task's output where its log driver says, for as long as the shim lives.
func (s *shim) startLogDriver() (err error) {
	if s.task.Spec.Log.Driver == spec.LogSyslog {
		unix.CloseOnExec(nodeNetFD) // the task must not get it
	}
	s.log.none = s.task.Spec.Log.Driver == spec.LogNone
	s.log.sender, err = logsend.New(logsend.Config{
		ID: s.task.ID, Name: s.task.Name, Spec: s.task.Spec, Dial: dialFromNode,
		Tell: func(why error) {
			s.set(func(st *runtime.Status) {
				if st.Note = ""; why != nil && st.State != runtime.Exited {
					st.Note = fmt.Sprintf("its output doesn't reach %s: %v", s.task.Spec.Log.Driver, why)
				}
			})
		},
	})
	go s.log.sender.Run(context.Background()) // ends with the shim
	return err
}

// dialFromNode connects from the node's network namespace, with the node's resolvers.
func dialFromNode(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if _, parseErr := netip.ParseAddr(host); network == "unix" || network == "unixgram" || parseErr == nil {
		return dialAddrFromNode(ctx, network, address)
	} else if err != nil {
		return nil, err
	}
	addrs, err := (&net.Resolver{PreferGo: true, Dial: dialAddrFromNode}).LookupHost(ctx, host)
	for _, a := range addrs {
		var conn net.Conn
		if conn, err = dialAddrFromNode(ctx, network, net.JoinHostPort(a, port)); err == nil {
			return conn, nil
		}
	}
	return nil, err
}

// dialAddrFromNode is dialFromNode for an address that needs no lookup.
func dialAddrFromNode(ctx context.Context, network, address string) (conn net.Conn, err error) {
	done := make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		goruntime.LockOSThread() // for good: the thread ends with the goroutine
		if err = unix.Setns(nodeNetFD, unix.CLONE_NEWNET); err == nil {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
		}
	}()
	<-done
	return conn, err
}
