// revoked-reads and revoked-writes. The owner of a znode grants and revokes everybody else's rights in turn, so that they have none
// while its ACL version is odd. Each Stat thus shows whether its request was allowed.

package main

import "time"

const (
	roleOwner, roleGuest = "owner", "guest"
	privatePath          = "/private"
)

func hireRights(t *team) {
	t.znodes = append(t.znodes, privatePath)
	t.hire(roleOwner, 1, func(c *Client, _ int) {
		c.onConnect = func(bool) { c.send(&Record{Op: opAuth, Value: "owner:secret"}) }
		for c.ready() {
			write := c.call(&Record{Op: opSetData, Path: privatePath, Value: c.newValue(), Version: anyVersion})
			if write.succeeded() {
				setACL := &Record{Op: opSetACL, Path: privatePath, Version: write.Stat.Aversion}
				if isRevoked(write) {
					setACL.Mode = permsReadWrite
				}
				c.call(setACL)
			}
			c.idle(c.upTo(30 * time.Millisecond))
		}
	})
	t.hire(roleGuest, 2, func(c *Client, _ int) {
		// A restored watch would catch up by the present ACL, which a history does not show.
		c.onConnect = func(bool) { c.send(&Record{Op: opAddWatch, Path: privatePath, Mode: modePersistentRecursive}) }
		for c.ready() {
			c.send(&Record{Op: opGetData, Path: privatePath})
			c.call(&Record{Op: opSetData, Path: privatePath, Value: c.newValue(), Version: anyVersion})
			pauseOrMove(c, 200)
		}
	})
}

func isRevoked(r *Record) bool {
	return r.Stat != nil && r.Stat.Aversion%2 == 1
}

// checkGuests checks the guests' requests of one type.
func checkGuests(h *History, v *Verdict, op Op) {
	for _, r := range h.of(roleGuest) {
		if r.Op == op && r.Err == errNoAuth {
			v.Cases++
		} else if r.Op == op && isRevoked(r) {
			v.violated("a request has succeeded after the setACL that forbids it", r)
		}
	}
}

func checkRevokedReads(h *History, v *Verdict) {
	checkGuests(h, v, opGetData)
	hidden := map[int64]*Record{}
	for _, write := range h.of(roleOwner) {
		if write.Op == opSetData && isRevoked(write) {
			v.Cases++
			hidden[write.Zxid] = write
		}
	}
	for _, event := range h.of(roleGuest) {
		if write := hidden[event.Zxid]; event.Op == opEvent && write != nil {
			v.violated("a client has got the event for a change that it may not read", write, event)
		}
	}
}

func checkRevokedWrites(h *History, v *Verdict) {
	checkGuests(h, v, opSetData)
}
