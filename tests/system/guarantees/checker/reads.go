// monotonic-reads. It applies to the reads of all clients; the roamers add reconnections.

package main

import "time"

const roleRoamer = "roamer"

func hireRoamers(t *team) {
	t.hire(roleRoamer, 4, func(c *Client, _ int) {
		for c.ready() {
			for count := 0; count < 8; count++ {
				c.send(&Record{Op: opGetData, Path: leftPath})
			}
			c.await()
			c.idle(c.upTo(30 * time.Millisecond))
			if c.oneIn(4) {
				c.disconnect()
			}
		}
	})
}

func checkMonotonicReads(h *History, v *Verdict) {
	for _, records := range bySession(h.records) {
		var newest *Record
		for _, r := range records {
			if !r.showsState() {
				continue
			}
			if newest != nil && newest.Connection != r.Connection {
				v.Cases++
				if r.Zxid < newest.Zxid {
					v.violated("after a reconnection, a session sees an older state than before", newest, r)
				}
			}
			newest = r
		}
	}
}
