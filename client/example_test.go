package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
)

// This example connects to the agent of a manager, and lists the cluster's services.
func ExampleNew() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	c := client.New("/run/shoal/shoal.sock")
	services, err := c.Services(ctx)
	if err != nil {
		log.Fatal(client.Message(err))
	}
	for _, s := range services {
		fmt.Printf("%s: %d/%d running\n", s.Spec.Name, s.Running, client.Desired(s))
	}
}

// This example creates a service, and waits until its replicas run and all nodes route to them.
func ExampleClient_Converge() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	c := client.New("/run/shoal/shoal.sock")
	svc, err := c.CreateService(ctx, &shoalv1.ServiceSpec{
		Name:     "web",
		Replicas: 3,
		Networks: []*shoalv1.NetworkAttachment{{Network: "default"}},
		Task:     &shoalv1.TaskSpec{Container: &shoalv1.Container{Image: "nginx"}},
	})
	if err != nil {
		log.Fatal(client.Message(err))
	}
	shown := ""
	err = c.Converge(ctx, svc, func(now client.Convergence) {
		if now.Away == nil && now.Line != shown {
			shown = now.Line
			fmt.Println(shown)
		}
	})
	if err != nil {
		log.Fatal(client.Message(err))
	}
}

// This example prints each change of the state of a service's tasks, for a minute.
func ExampleClient_Watch() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	w := client.New("/run/shoal/shoal.sock").Watch(&shoalv1.WatchRequest{Services: []string{"web"}})
	defer w.Close()
	states := map[string]string{}
	for {
		now, err := w.Next(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case client.IsRetryable(err): // the agent or the leader restarts
			time.Sleep(time.Second)
			continue
		case err != nil:
			log.Fatal(client.Message(err))
		}
		for _, t := range now.Tasks {
			if state := t.GetStatus().GetState(); state != states[t.Id] {
				states[t.Id] = state
				fmt.Println(t.Name, state)
			}
		}
	}
}

// This example follows the cluster's events for a minute. Calls without a method of Client go through its fields.
func ExampleClient_events() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	c := client.New("/run/shoal/shoal.sock")
	stream, err := c.Control.Events(ctx, connect.NewRequest(&shoalv1.EventsRequest{}))
	if err != nil {
		log.Fatal(client.Message(c.Explain(err)))
	}
	defer stream.Close()
	for stream.Receive() {
		e := stream.Msg()
		fmt.Println(e.Type, e.Name, e.Action)
	}
	if err := stream.Err(); err != nil && ctx.Err() == nil {
		log.Fatal(client.Message(c.Explain(err)))
	}
}

// This example tells errors apart. Check an error's code rather than its message, which can change.
func Example_errors() {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	err := client.New("/run/shoal/shoal.sock").RemoveService(ctx, "web")
	switch {
	case err == nil:
		fmt.Println("removed")
	case client.IsUnknownOutcome(err):
		fmt.Println("the service may have been removed:", client.Message(err))
	case client.IsRetryable(err):
		fmt.Println("try again later:", client.Message(err))
	case connect.CodeOf(err) == connect.CodeNotFound:
		fmt.Println("there is no such service")
	default:
		log.Fatal(client.Message(err))
	}
}
