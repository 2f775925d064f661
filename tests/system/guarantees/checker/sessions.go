// live-session and no-late-writes. They apply to all clients. The idlers only ping, the caches are always behind on their events,
// the scanners ping behind their unread responses, and the quitters give up a write and then only read.

package main

import (
	"cmp"
	"fmt"
	"math/rand"
	"slices"
	"time"
)

const (
	roleIdler, roleCache, roleFlooder = "idler", "cache", "flooder"
	roleScanner, roleQuitter          = "scanner", "quitter"
	scannedPath                       = "/scanned"
	presentPath, cachedPath, quitPath = "/present", "/cached", "/quit"
	// For this long, a quitter leaves its abandoned write the chance to return. A later write would supersede it.
	quietTime = 6 * time.Second
	// Shorter sessions are not judged: a busy machine can keep a server from reading its sockets for a good part of them.
	judgedTimeoutMin = 2 * time.Second
	// A server whose writes pause for longer may have lost its leader: the shortest peerTimeoutMs is 500.
	pauseInTouchMax = 400 * time.Millisecond

	// A flood is larger than the sockets' buffers, and takes a cache several session timeouts to read.
	floodMultis, changesPerMulti, cachedNameBytes = 9, 900, 1000
	floodInterval                                 = 12 * time.Second
	cacheBytesPerSecond                           = 400_000

	// A server stops handling a connection's requests at 1 MiB of unread responses. A scan is larger than that and the sockets'
	// buffers together, so its last requests wait for several session timeouts, and the pings arrive behind them.
	readsPerScan, scannedBytes = 80, 100_000
	scannerBytesPerSecond      = 800_000
)

func hireSessions(t *team) {
	cached := enlarged(cachedPath+"/long", cachedNameBytes)
	t.znodes = append(t.znodes, presentPath, cachedPath, cached, scannedPath, quitPath)
	announce := func(c *Client) {
		c.send(&Record{Op: opCreate, Path: presentPath + "/" + c.name + sequenceMark, Value: c.newValue(), Mode: modeEphemeralSequential})
	}
	t.hireAtEachServer(roleIdler, func(c *Client) {
		c.sessionTimeout = judgedTimeoutMin
		c.onConnect = func(isNewSession bool) {
			if isNewSession {
				announce(c)
			}
		}
		for c.ready() {
			c.idle(time.Second)
		}
	})
	t.hireAtEachServer(roleCache, func(c *Client) {
		c.sessionTimeout, c.responseTimeout, c.bytesPerSecond = judgedTimeoutMin, time.Minute, cacheBytesPerSecond
		c.onEvent = func(event *Record) { c.send(&Record{Op: opGetData, Path: event.Path}) }
		c.onConnect = func(isNewSession bool) {
			if isNewSession {
				announce(c)
			}
			c.send(&Record{Op: opAddWatch, Path: cachedPath, Mode: modePersistentRecursive})
		}
		for c.ready() {
			end := time.Now().Add(time.Second)
			c.idleUntil(end, func() bool { return time.Now().After(end) })
		}
	})
	t.hireAtEachServer(roleScanner, func(c *Client) {
		c.sessionTimeout, c.responseTimeout, c.bytesPerSecond = judgedTimeoutMin, time.Minute, scannerBytesPerSecond
		c.onConnect = func(isNewSession bool) {
			if isNewSession {
				announce(c)
			}
		}
		for c.ready() {
			scan(c)
		}
	})
	t.hire(roleQuitter, 3*len(t.servers), func(c *Client, number int) {
		c.home, c.responseTimeout = 1+number%len(t.servers), shortWait
		for ; c.ready(); c.idle(c.upTo(200 * time.Millisecond)) {
			if !c.call(&Record{Op: opSetData, Path: quitPath, Value: c.newValue(), Version: anyVersion}).isDecided() {
				// The session moves away, and a new one takes its place for the next fault.
				moved := *c
				moved.home, moved.random = 0, rand.New(rand.NewSource(c.random.Int63()))
				go readAndRest(&moved)
				c.forgetSession()
			}
		}
	})
	t.hire(roleFlooder, 1, func(c *Client, _ int) {
		for next := time.Now(); c.ready(); c.idle(200 * time.Millisecond) {
			if time.Now().After(next) {
				flood(c, cached)
				next = time.Now().Add(floodInterval)
			}
		}
	})
}

// scan asks for much more than it can read within its session timeout, and then sends only pings until it has read all.
func scan(c *Client) {
	c.call(&Record{Op: opSetData, Path: scannedPath, Value: enlarged(c.newValue(), scannedBytes), Version: anyVersion})
	for count := 0; count < readsPerScan; count++ {
		c.send(&Record{Op: opGetData, Path: scannedPath})
	}
	isOver := func() bool { return len(c.pending) == 0 || c.isStopped.Load() }
	c.idleUntil(time.Now().Add(c.responseTimeout), isOver)
}

func readAndRest(c *Client) {
	isRead := false
	for end := time.Now().Add(quietTime); time.Now().Before(end) && c.resume(); c.idle(100 * time.Millisecond) {
		if !isRead {
			isRead = c.call(&Record{Op: opGetData, Path: quitPath}).isDecided()
		}
	}
	c.disconnect()
}

func flood(c *Client, cached string) {
	for count := 0; count < floodMultis && c.ready(); count++ {
		multi := &Record{Op: opMulti}
		for len(multi.Parts) < changesPerMulti {
			multi.Parts = append(multi.Parts, &Record{Op: opSetData, Path: cached, Version: anyVersion})
		}
		c.call(multi)
	}
}

// session is the records of one session that the server has granted.
type session struct {
	records []*Record
	timeout int64
	// When the leader has ended it by itself or the client was told so, in the history's time; or 0.
	expiredAt int64
}

func judgedSessions(h *History) (sessions []*session) {
	ends := map[int64]*Txn{}
	for _, txn := range h.log.txns {
		if txn.kind == txnCloseSession {
			ends[txn.session] = txn
		}
	}
	for _, records := range bySession(h.records) {
		s := &session{records: records, timeout: records[0].TimeoutMs * int64(time.Millisecond)}
		if s.timeout < int64(judgedTimeoutMin) || slices.ContainsFunc(records, func(r *Record) bool { return r.Op == opClose }) {
			continue
		}
		if end := ends[records[0].Session]; end != nil {
			s.expiredAt = h.sinceBeginning(end.time)
		} else if at := slices.IndexFunc(records, func(r *Record) bool { return r.Err == errSessionExpired }); at >= 0 {
			s.expiredAt = records[at].Return
		}
		sessions = append(sessions, s)
	}
	return sessions
}

func checkLiveSession(h *History, v *Verdict) {
	checkLiveHolders(h, v)
	for _, s := range judgedSessions(h) {
		if s.records[len(s.records)-1].Call-s.records[0].Call > s.timeout {
			v.Cases++
		}
		if s.expiredAt == 0 || mayBeClosedByRemoval(h, s) {
			continue
		}
		// By this time a server that works has read a request, and has told the leader.
		delay := s.timeout * 3 / 8
		for _, contact := range s.contacts(delay) {
			if write := stayedInTouch(h.records, contact, delay); write != nil && write.Return < s.expiredAt {
				silence, timeout := time.Duration(s.expiredAt-contact.Call), time.Duration(s.timeout)
				v.violated(fmt.Sprintf("a session with a timeout of %v has expired %v after a request", timeout, silence.Round(time.Millisecond)), contact, write)
				break
			}
		}
	}
}

// stayedInTouch returns a write which shows that the server of a request was in touch with the leader from that request until after
// the delay, or nil. A server that is cut off or paused cannot speak for its clients, and may have closed their connections by the
// time that it is back. That it applies txns would not show this: after a partition, TCP can resume one direction seconds before the other.
func stayedInTouch(records []*Record, request *Record, delay int64) *Record {
	var writes []*Record
	for _, r := range records {
		if r.Server == request.Server && r.isWrite() && r.isDecided() && r.Call > request.Call {
			writes = append(writes, r)
		}
	}
	slices.SortFunc(writes, func(a, b *Record) int { return cmp.Compare(a.Return, b.Return) })
	inTouchAt := request.Call
	for _, write := range writes {
		if write.Return-inTouchAt > int64(pauseInTouchMax) {
			break
		}
		if write.Call > request.Call+delay {
			return write
		}
		inTouchAt = write.Return
	}
	return nil
}

// contacts returns each connection's first request within the timeout before the expiry, if the connection is known to have worked
// then: the request has a response, or the client has received something after the delay.
func (s *session) contacts(delay int64) (contacts []*Record) {
	// The leader's clock has been rounded, and so have its deadlines.
	earliest := s.expiredAt - s.timeout*9/10
	for _, records := range byConnection(s.records) {
		var first *Record
		var lastReceived int64
		for _, r := range records {
			if r.Return < s.expiredAt && r.Err != errSessionExpired {
				lastReceived = max(lastReceived, r.Return)
			}
			if (r.Xid > 0 || r.Op == opPing) && r.Call > earliest && (first == nil || r.Call < first.Call) {
				first = r
			}
		}
		if first != nil && (first.showsState() || lastReceived > first.Call+delay) {
			contacts = append(contacts, first)
		}
	}
	return contacts
}

func checkNoLateWrites(h *History, v *Verdict) {
	txns := map[string]*Txn{}
	for _, txn := range h.log.txns {
		for _, effect := range txn.effects {
			txns[effect.Value] = txn
		}
	}
	for _, records := range bySession(h.records) {
		var abandoned []*Record
		for _, r := range records {
			if r.isWrite() && !r.isDecided() && r.parts()[0].Value != "" {
				abandoned = append(abandoned, r)
			}
			if !r.showsState() {
				continue
			}
			for _, write := range abandoned {
				v.Cases++
				switch txn := txns[write.parts()[0].Value]; {
				case txn == nil || txn.zxid <= r.Zxid:
				case epochOf(txn.zxid) > epochOf(r.Zxid):
					v.violated(fmt.Sprintf("an abandoned write has returned under a later leader, as %v", txn), write, r)
				default:
					v.violated(fmt.Sprintf("an abandoned write has taken effect after a response on a later connection, as %v", txn), write, r)
				}
			}
			abandoned = nil
		}
	}
}
