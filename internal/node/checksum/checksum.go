// Package checksum protects the agent's JSON files against damage and edits.
package checksum

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
)

// Form is how a JSON object has its own checksum as its last member: the SHA-256, in
// hex, of the file as it would be without it. So what somebody else wrote, or one digit
// that a disk changed, is never believed, and versions of before read the object as they
// read their own.
type Form struct {
	member, end string // around the sum
	bare        string // where there is none
}

// The forms of the two JSON encoders.
var (
	Compact  = Form{`,"sum":"`, `"}`, `}`}                  // of json.Marshal
	Indented = Form{",\n  \"sum\": \"", "\"\n}\n", "\n}\n"} // of json.MarshalIndent, and a newline
)

// Add puts the sum into an object that has members.
func (f Form) Add(b []byte) []byte {
	sum := sha256.Sum256(b)
	return append(b[:len(b)-len(f.bare)], f.member+hex.EncodeToString(sum[:])+f.end...)
}

// Of returns the sum that Add has put into b.
func (f Form) Of(b []byte) string {
	end := len(b) - len(f.end)
	return string(b[end-hex.EncodedLen(sha256.Size) : end])
}

// Check returns an error unless a file ends with sum, and that is the checksum of the rest.
func (f Form) Check(b []byte, sum string) error {
	body, ok := bytes.CutSuffix(b, []byte(f.member+sum+f.end))
	if !ok {
		return errors.New("damaged: no checksum at its end")
	}
	is := sha256.Sum256(append(slices.Clone(body), f.bare...))
	if hex.EncodeToString(is[:]) != sum {
		return errors.New("damaged: wrong checksum")
	}
	return nil
}
