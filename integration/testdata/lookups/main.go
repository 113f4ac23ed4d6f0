// Lookups is ../lookups.c with Go's resolver.
package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	names, resolver := os.Args[1:], &net.Resolver{PreferGo: true}
	var lookups, failed int
	var longest time.Duration
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		began := time.Now()
		_, err := resolver.LookupHost(context.Background(), strings.ReplaceAll(names[lookups%len(names)], "%d", strconv.Itoa(lookups)))
		if longest = max(longest, time.Since(began)); err != nil {
			failed++
			fmt.Fprintf(os.Stderr, "%d: %v\n", time.Now().Unix(), err)
		}
		if lookups++; lookups == len(os.Args) {
			fmt.Println("begun")
		}
	}
	fmt.Printf(`{"lookups": %d, "failed": %d, "longest_ms": %.1f}`+"\n", lookups, failed, longest.Seconds()*1000)
}
