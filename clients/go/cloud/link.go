package main

import (
	"bytes"
	"io"
	"log"
	"net"
	"time"
)

// So many pieces may be in flight in one direction, as if they were in the sockets' buffers.
const piecesInFlight = 512

type piece struct {
	data []byte
	due  time.Time
}

// startLink forwards connections to a member. They share the bandwidth of each direction.
func startLink(address, member string, limits limits) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	inbound, outbound := &throttle{limits: limits}, &throttle{limits: limits}
	go func() {
		for {
			peer, err := listener.Accept()
			if err != nil {
				log.Fatal(err)
			}
			target, err := net.Dial("tcp", member)
			if err != nil {
				_ = peer.Close() // the member is down, and its peer will try again
				continue
			}
			go relay(peer, target, inbound)
			go relay(target, peer, outbound)
		}
	}()
	return nil
}

// relay copies one direction of a connection, and closes its destination at the end.
func relay(from io.Reader, to io.WriteCloser, throttle *throttle) {
	pieces := make(chan piece, piecesInFlight)
	go func() {
		defer close(pieces)
		buffer := make([]byte, 64<<10)
		for {
			length, err := from.Read(buffer)
			if err != nil {
				return
			}
			pieces <- piece{bytes.Clone(buffer[:length]), throttle.admit(length)}
		}
	}()
	for piece := range pieces {
		sleepUntil(piece.due)
		// If this fails, the other direction's read fails too, and that closes the source.
		_, _ = to.Write(piece.data)
	}
	_ = to.Close()
}
