package main

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"

	"casty/cmd/simnet"
)

// A cutter cuts each connection when it reaches an age. That rarely loses anything, because a message is
// on its way for only microseconds. So it also cuts the connection that carries the third reading of temp.
type cutter struct {
	simnet.Cutter
	readings atomic.Int64 // of temp, on all connections
	aimed    atomic.Int64 // the cuts that were aimed at a reading
}

func (c *cutter) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := c.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return aimedConn{conn, c}, nil
}

type aimedConn struct {
	net.Conn
	cutter *cutter
}

// Read recognizes the readings of temp by their unit, which gob sends as it is, unless TLS hides it.
func (c aimedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	readings := int64(bytes.Count(p[:n], []byte(sensors[0].Unit)))
	if total := c.cutter.readings.Add(readings); total-readings < 3 && total >= 3 {
		c.Close()
		c.cutter.aimed.Add(1)
		return 0, net.ErrClosed // these n bytes never arrive
	}
	return n, err
}
