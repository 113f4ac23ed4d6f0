// Package notify tells people when a problem begins and when it ends.
//
//   - The problems are those of the web UI, from ui/problems. The leader looks for them only while somebody reads.
//   - What was told, and what is yet to be sent, is in Raft. So the next leader neither repeats nor loses a message.
//   - Without a majority nothing can be stored in Raft. One of the remaining managers reports that, and keeps its own
//     ledger in a file.
//
// # Map
//
//   - incidents: turns the problems of each moment into one message for each incident; pure
//   - send: parses addresses, and delivers a message
//   - onleader: answers the calls, looks for problems, and runs the deliveries
//   - onnode: names failing receivers in doctor
//
// Elsewhere: internal/model/notice, internal/state/notify.go, cmd/shoal/internal/notifycmd, integration/notify_test.go.
//
// Manual: docs/operate/notify.md.
package notify
