package main

import (
	"fmt"
	"os"
	"time"
)

// This file plays a version of a service. Its settings are variables, because 'svc update --env-add' changes these.

var version = os.Getenv("WHOAMI_VERSION")

// play starts what the variables ask for. It ends with the process.
func play(host string) error {
	began := time.Now()
	log := func(string) {}
	if name := os.Getenv("WHOAMI_JOURNAL"); name != "" {
		journal, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			return err
		}
		netns, err := os.Readlink("/proc/self/ns/net")
		if err != nil {
			return err
		}
		log = func(event string) {
			fmt.Fprintln(journal, time.Now().UnixNano(), event, version, host, netns, began.UnixNano())
		}
	}
	log("start")
	for name, act := range map[string]func(){
		"WHOAMI_WRITE_EVERY": func() { log("write") },
		"WHOAMI_CRASH_AFTER": func() { log("crash"); os.Exit(1) },
		"WHOAMI_DONE_AFTER":  func() { log("done"); os.Exit(0) },
	} {
		if os.Getenv(name) == "" {
			continue
		}
		pause, err := time.ParseDuration(os.Getenv(name))
		if err != nil {
			return fmt.Errorf("$%s: %w", name, err)
		}
		go func() {
			for {
				time.Sleep(pause)
				act()
			}
		}()
	}
	return nil
}
