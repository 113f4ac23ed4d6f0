package fdmsg

import (
	"encoding/json"
	"fmt"
	"net"
)

const (
	partSize = 32 << 10  // bytes; in base64 it fits a message
	maxValue = 256 << 20 // bytes
)

// part is a piece of a value's JSON.
type part struct {
	Data []byte `json:"data"`
	More bool   `json:"more,omitempty"`
}

// SendLarge sends a value of any size, with open files. Only one goroutine may send on a connection at a time.
func SendLarge(c *net.UnixConn, v any, fds ...int) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	for ; len(data) > partSize; data = data[partSize:] {
		if err := Send(c, part{data[:partSize], true}); err != nil {
			return err
		}
	}
	return Send(c, part{Data: data}, fds...)
}

// ReceiveLarge reads what SendLarge has sent. The caller owns the files.
func ReceiveLarge(c *net.UnixConn, v any) (fds []int, err error) {
	var data []byte
	for {
		var p part
		if fds, err = ReceiveFDs(c, &p); err != nil {
			return nil, err
		}
		if data = append(data, p.Data...); !p.More {
			break
		}
		if CloseFDs(fds); len(data) > maxValue {
			return nil, fmt.Errorf("the message is larger than %d MiB", maxValue>>20)
		}
	}
	if err := json.Unmarshal(data, v); err != nil {
		CloseFDs(fds)
		return nil, err
	}
	return fds, nil
}
