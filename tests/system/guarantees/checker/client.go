// A client with one session at a time. It runs on one goroutine, and reads from its connection only while it waits.

package main

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand"
	"net"
	"os"
	"slices"
	"time"
)

const (
	// The timeout of sessions that are meant to survive the faults.
	longTimeout = 20 * time.Second
	// A client with this response timeout leaves a server that is only slow, and one with the long one outlasts any fault.
	shortWait, longWait = 250 * time.Millisecond, 6 * time.Second

	connectTimeout = time.Second
	reconnectDelay = 30 * time.Millisecond
	// How long an abandoned connection stays open, so that its server does not notice.
	lingerTime = 10 * time.Second
	readBytes  = 16 << 10
)

// Client sends requests, and adds them to the history when they end.
type Client struct {
	*recorder
	name   string
	random *rand.Rand
	// The only server that it connects to, from 1; or 0 for any.
	home            int
	sessionTimeout  time.Duration
	responseTimeout time.Duration
	restartsXids    bool
	usesTLS         bool
	// If it is not 0, the client reads no faster, and never blocks in a send.
	bytesPerSecond int
	// Sends the first requests of a connection.
	onConnect func(isNewSession bool)
	onEvent   func(*Record)

	session  int64
	password string
	seenZxid int64
	xid      int32
	values   int

	conn       net.Conn
	connection int64
	server     int
	pending    []*Record
	output     encoder
	input      []byte
	sentAt     time.Time
}

// ready connects if necessary, with a new session if the last one has ended. It returns false when the client should stop.
func (c *Client) ready() bool {
	for c.conn == nil && !c.isStopped.Load() {
		c.connect()
	}
	return !c.isStopped.Load()
}

// resume is like ready, but also returns false if the session has expired.
func (c *Client) resume() bool {
	for c.conn == nil && c.session != 0 && !c.isStopped.Load() {
		c.connect()
	}
	return c.conn != nil && !c.isStopped.Load()
}

func (c *Client) dial() (net.Conn, error) {
	dialer := &net.Dialer{Timeout: connectTimeout}
	if c.usesTLS {
		return tls.DialWithDialer(dialer, "tcp", c.secureServers[c.server-1], c.tls)
	}
	conn, err := dialer.Dial("tcp", c.servers[c.server-1])
	if err == nil && c.bytesPerSecond != 0 {
		// So the unread bytes pile up at the server, as behind a slow link.
		err = conn.(*net.TCPConn).SetReadBuffer(4 * readBytes)
	}
	return conn, err
}

func (c *Client) connect() {
	if c.server = c.home; c.home == 0 {
		c.server = 1 + c.random.Intn(len(c.servers))
	}
	call := c.now()
	conn, err := c.dial()
	if err != nil {
		time.Sleep(reconnectDelay)
		return
	}
	c.conn, c.connection = conn, c.connections.Add(1)
	c.output.frame(func() {
		c.output.int(0)
		c.output.long(c.seenZxid)
		c.output.int(int32(c.sessionTimeout.Milliseconds()))
		c.output.long(c.session)
		c.output.buffer(c.password)
		c.output.bool(false)
	})
	response := c.readFrame(time.Now().Add(c.responseTimeout))
	if response == nil {
		c.disconnect()
		time.Sleep(reconnectDelay)
		return
	}
	response.take(4) // the protocol version
	isNewSession, record := c.session == 0, &Record{Op: opConnect, Call: call, Return: c.now()}
	if record.TimeoutMs = int64(response.int()); record.TimeoutMs <= 0 {
		record.Err = errSessionExpired
		c.add(c.label(record))
		c.forgetSession()
		return
	}
	c.session, c.password = response.long(), response.buffer()
	c.sessionTimeout = time.Duration(record.TimeoutMs) * time.Millisecond
	c.add(c.label(record))
	if c.restartsXids {
		c.xid = 0
	}
	if c.onConnect != nil {
		c.onConnect(isNewSession)
	}
}

// disconnect closes the connection. The session remains.
func (c *Client) disconnect() {
	if c.conn != nil {
		c.conn.Close()
	}
	c.dropConnection()
}

// abandon gives up the connection without the server noticing, as if the network had lost it.
func (c *Client) abandon() {
	c.flush()
	if conn := c.conn; conn != nil {
		time.AfterFunc(lingerTime, func() { conn.Close() })
	}
	c.dropConnection()
}

func (c *Client) dropConnection() {
	for _, request := range c.pending {
		c.add(request)
	}
	c.conn, c.pending, c.output, c.input = nil, nil, nil, nil
}

// forgetSession leaves the session to expire.
func (c *Client) forgetSession() {
	c.disconnect()
	c.session, c.password, c.seenZxid = 0, "", 0
}

func (c *Client) label(r *Record) *Record {
	r.Client, r.Session, r.Connection, r.Server = c.name, c.session, c.connection, c.server
	return r
}

// newValue returns a text that no other write has.
func (c *Client) newValue() string {
	c.values++
	return fmt.Sprintf("%s.%d", c.name, c.values)
}

// oneIn is true once in so many calls, on average.
func (c *Client) oneIn(calls int) bool {
	return c.random.Intn(calls) == 0
}

// upTo returns a random duration.
func (c *Client) upTo(most time.Duration) time.Duration {
	return time.Duration(c.random.Int63n(int64(most)))
}

// send queues a request, which leaves when the client waits. Without a connection it does nothing.
func (c *Client) send(r *Record) *Record {
	if c.conn == nil {
		return r
	}
	if r.Xid = xidAuth; r.Op != opAuth {
		c.xid++
		r.Xid = c.xid
	}
	if r.Watches != nil {
		r.Watches.Since = c.seenZxid
	}
	r.Call = c.now()
	c.pending = append(c.pending, c.label(r))
	c.encode(r)
	return r
}

func (c *Client) encode(r *Record) {
	c.output.frame(func() {
		c.output.int(r.Xid)
		c.output.int(opCode(r))
		c.output.body(r)
	})
}

// call sends a request, and waits for all responses.
func (c *Client) call(r *Record) *Record {
	c.send(r)
	c.await()
	return r
}

// await waits for all responses, and abandons the connection if that takes too long.
func (c *Client) await() {
	for len(c.pending) > 0 {
		c.idleUntil(time.Now().Add(c.responseTimeout), func() bool { return len(c.pending) == 0 })
	}
}

// idle handles responses and events for this time, or until the connection ends.
func (c *Client) idle(duration time.Duration) {
	c.idleUntil(time.Now().Add(duration), func() bool { return false })
}

func (c *Client) idleUntil(end time.Time, isDone func() bool) {
	for c.conn != nil && !isDone() {
		if time.Since(c.sentAt) >= c.sessionTimeout/3 && len(c.output) == 0 {
			ping := c.label(&Record{Op: opPing, Xid: xidPing, Call: c.now()})
			c.encode(ping)
			c.add(ping)
		}
		untilPing := c.sessionTimeout / 3
		if len(c.output) == 0 {
			untilPing -= time.Since(c.sentAt)
		}
		if frame := c.readFrame(time.Now().Add(min(time.Until(end), untilPing))); frame != nil {
			c.receive(frame)
		} else if len(c.pending) > 0 && c.now()-c.pending[0].Call > int64(c.responseTimeout) {
			c.abandon()
		} else if !time.Now().Before(end) {
			return
		}
	}
}

func (c *Client) flush() {
	if c.conn == nil || len(c.output) == 0 {
		return
	}
	wait := longWait
	if c.bytesPerSecond != 0 {
		wait = time.Millisecond
	}
	c.conn.SetWriteDeadline(time.Now().Add(wait))
	count, err := c.conn.Write(c.output)
	c.output, c.sentAt = c.output[count:], time.Now()
	sendsRestLater := c.bytesPerSecond != 0 && errors.Is(err, os.ErrDeadlineExceeded)
	if err != nil && !sendsRestLater {
		c.disconnect()
	}
}

// readFrame returns nil at the deadline, or if the connection has ended.
func (c *Client) readFrame(deadline time.Time) decoder {
	for c.flush(); c.conn != nil; {
		if len(c.input) >= 4 {
			if end := 4 + int(binary.BigEndian.Uint32(c.input)); len(c.input) >= end {
				frame := c.input[4:end]
				c.input = c.input[end:]
				return frame
			}
		}
		if len(c.input) == cap(c.input) {
			c.input = slices.Grow(c.input, readBytes)
		}
		c.conn.SetReadDeadline(deadline)
		count, err := c.conn.Read(c.input[len(c.input):cap(c.input)])
		c.input = c.input[:len(c.input)+count]
		if c.bytesPerSecond != 0 {
			time.Sleep(time.Second * time.Duration(count) / time.Duration(c.bytesPerSecond))
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		} else if err != nil {
			c.disconnect()
		}
	}
	return nil
}

func (c *Client) receive(frame decoder) {
	xid, zxid, code := frame.int(), frame.long(), frame.int()
	switch xid {
	case xidPing:
		c.add(c.label(&Record{Op: opPong, Call: c.now(), Return: c.now()}))
		return
	case xidEvent:
		event := c.label(&Record{Op: opEvent, Zxid: zxid, Mode: frame.int(), Call: c.now(), Return: c.now()})
		frame.take(4) // the state of the session
		event.Path = frame.string()
		c.add(event)
		if c.onEvent != nil {
			c.onEvent(event)
		}
		return
	}
	at := slices.IndexFunc(c.pending, func(r *Record) bool { return r.Xid == xid })
	if at < 0 {
		panic(fmt.Sprintf("server %d has responded to request %d of %s, which is not pending", c.server, xid, c.name))
	}
	request := c.pending[at]
	c.pending = slices.Delete(c.pending, at, at+1)
	request.Return, request.Zxid, request.Err = c.now(), zxid, code
	if code == 0 {
		frame.result(request)
	}
	c.add(request)
	if request.isDecided() {
		// As in the Java client, events and pings do not advance it.
		c.seenZxid = max(c.seenZxid, zxid)
	} else {
		c.disconnect()
	}
}
