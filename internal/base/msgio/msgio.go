// Package msgio reads data that arrives in messages.
package msgio

// Reader reads the data of messages in their order.
type Reader struct {
	Data []byte                 // received and not read yet
	Next func() ([]byte, error) // returns the data of the next message; io.EOF after the last
}

func (r *Reader) Read(b []byte) (int, error) {
	for len(r.Data) == 0 {
		var err error
		if r.Data, err = r.Next(); err != nil {
			return 0, err
		}
	}
	n := copy(b, r.Data)
	r.Data = r.Data[n:]
	return n, nil
}
