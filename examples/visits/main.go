// Visits is the web application of docs/start/tutorial.md. It counts its requests in the Redis server at db:6379.
package main

import (
	"bufio"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

// version is set by the script images.
var version = "dev"

func main() {
	http.HandleFunc("GET /{$}", visit)
	log.Printf("version %s listens on port 80", version)
	log.Fatal((&http.Server{Addr: ":80", ReadHeaderTimeout: time.Minute}).ListenAndServe())
}

// visit answers with the number of this visit, the program's version and the replica's host name.
func visit(w http.ResponseWriter, _ *http.Request) {
	n, err := count()
	if err != nil {
		log.Print(err)
		http.Error(w, "the database is unavailable: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	host, _ := os.Hostname()
	log.Printf("visit %s", n)
	fmt.Fprintf(w, "visit %s, version %s, answered by %s\n", n, version, host)
}

// count adds one to the counter in the database, and returns its new value.
func count() (string, error) {
	db, err := net.DialTimeout("tcp", "db:6379", 2*time.Second)
	if err != nil {
		return "", err
	}
	defer db.Close()
	if err := db.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return "", err
	}
	if _, err := fmt.Fprint(db, "INCR visits\r\n"); err != nil {
		return "", err
	}
	reply, err := bufio.NewReader(db).ReadString('\n')
	if err != nil {
		return "", err
	}
	// An integer reply starts with a colon.
	n, ok := strings.CutPrefix(strings.TrimSpace(reply), ":")
	if !ok {
		return "", fmt.Errorf("INCR visits: %s", n)
	}
	return n, nil
}
