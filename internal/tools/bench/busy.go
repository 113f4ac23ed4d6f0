package main

import (
	"context"
	"errors"
	"io/fs"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
)

// A quiet node looks at every packet for trace and doctor, and a busy one for a twentieth of the time. Each load
// makes a real machine busy, but a guest is ten times as slow. There the capture would decide a short sample by chance.

// captureProgram is attached while a node looks at every packet.
const captureProgram = "shoal_sent"

// maxTakes is how often a sample is taken at most, if a capture begins during it.
const maxTakes = 3

// whileBusy returns probes that first make the nodes of a way busy, with new connections to its address.
func whileBusy(between way, probes []probe) (busy []probe) {
	for _, p := range probes {
		busy = append(busy, probe{p.columns, func(w way) (figures []float64, err error) {
			for range maxTakes {
				if err := endCapture(between); err != nil {
					return nil, err
				}
				figures, err = p.take(w)
				if err != nil || !errors.Is(checkCapture(), errCapturing) {
					break
				}
			}
			return figures, err
		}})
	}
	return busy
}

var errCapturing = errors.New("a busy node keeps looking at every packet: see what 'shoal doctor' finds")

// endCapture makes connections until no node captures.
func endCapture(w way) error {
	return eventually(context.Background(), func() error {
		if err := checkCapture(); !errors.Is(err, errCapturing) {
			return err
		}
		_, err := counted(opConnection, (*sockets).newConnection).take(w)
		say("a node looks at every packet")
		return errors.Join(err, errCapturing)
	})
}

// checkCapture returns errCapturing if any node on this machine captures.
func checkCapture() error {
	var links link.Iterator
	defer links.Close()
	for links.Next() {
		name, err := programOf(links.Link)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if name == captureProgram {
			return errCapturing
		}
	}
	return links.Err()
}

// programOf returns the name of a link's program.
func programOf(l link.Link) (string, error) {
	attached, err := l.Info()
	if err != nil {
		return "", err
	}
	p, err := ebpf.NewProgramFromID(attached.Program)
	if err != nil {
		return "", err
	}
	defer p.Close()
	info, err := p.Info()
	if err != nil {
		return "", err
	}
	return info.Name, nil
}
