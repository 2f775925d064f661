// The promises about watches. One client changes a few znodes, and the watchers read them again and again. A Stat that has changed
// between two reads tells which events must have come between them.

package main

import (
	"fmt"
	"slices"
	"time"
)

const (
	roleChanger, roleOneShot, rolePersistent = "changer", "oneshot", "persistent"
	watchedPath                              = "/watched"
	// Its children are watched, and the data of the others.
	watchedParent = watchedPath + "/parent"
)

var watchedLeaves = []string{watchedPath + "/a", watchedPath + "/b", watchedPath + "/c", watchedPath + "/d"}

func hireWatchers(t *team) {
	t.znodes = append(append(t.znodes, watchedPath, watchedParent), watchedLeaves...)
	t.hire(roleChanger, 2, func(c *Client, _ int) {
		for c.ready() {
			if leaf := c.random.Intn(len(watchedLeaves) + 1); leaf < len(watchedLeaves) {
				c.call(&Record{Op: opSetData, Path: watchedLeaves[leaf], Value: c.newValue(), Version: anyVersion})
			} else if child := watchedParent + "/child"; c.call(&Record{Op: opCreate, Path: child}).Err == errNodeExists {
				c.call(&Record{Op: opDelete, Path: child, Version: anyVersion})
			}
			c.idle(c.upTo(30 * time.Millisecond))
		}
	})
	t.hire(roleOneShot, 3, func(c *Client, _ int) { watchOneShot(c) })
	t.hire(rolePersistent, 3, func(c *Client, _ int) { watchPersistent(c) })
}

func watchOneShot(c *Client) {
	var watched []string
	c.onEvent = func(event *Record) {
		watched = slices.DeleteFunc(watched, func(path string) bool { return path == event.Path })
	}
	c.onConnect = func(isNewSession bool) {
		if isNewSession {
			watched = nil
		}
		watches := &watchSet{}
		for _, path := range watched {
			if path == watchedParent {
				watches.Children = append(watches.Children, path)
			} else {
				watches.Data = append(watches.Data, path)
			}
		}
		c.send(&Record{Op: opSetWatches, Watches: watches})
	}
	for c.ready() {
		read := &Record{Op: opGetChildren, Path: watchedParent}
		if leaf := c.random.Intn(len(watchedLeaves) + 1); leaf < len(watchedLeaves) {
			read = &Record{Op: opGetData, Path: watchedLeaves[leaf]}
		}
		// A znode often stays without a watch, so that a surplus event shows.
		read.Watch = c.oneIn(2)
		if c.call(read).succeeded() && read.Watch && !slices.Contains(watched, read.Path) {
			watched = append(watched, read.Path)
		}
		pauseOrMove(c, 100)
	}
}

func watchPersistent(c *Client) {
	isWatching := false
	c.onConnect = func(isNewSession bool) {
		if isWatching = isWatching && !isNewSession; isWatching {
			c.send(&Record{Op: opSetWatches, Watches: &watchSet{Recursive: []string{watchedPath}}})
		}
	}
	for c.ready() {
		if !isWatching {
			isWatching = c.call(&Record{Op: opAddWatch, Path: watchedPath, Mode: modePersistentRecursive}).succeeded()
			continue
		}
		for _, path := range watchedLeaves {
			c.send(&Record{Op: opGetData, Path: path})
		}
		c.await()
		pauseOrMove(c, 100)
	}
}

// pauseOrMove waits briefly. Once in so many calls, the client is disconnected for long enough to miss changes.
func pauseOrMove(c *Client, calls int) {
	c.idle(c.upTo(10 * time.Millisecond))
	if c.oneIn(calls) {
		c.disconnect()
		time.Sleep(c.upTo(100 * time.Millisecond))
	}
}

// lastChange returns the zxid of the last change for which the watch of this read would have fired.
func lastChange(read *Record) int64 {
	if read.Op == opGetChildren {
		return read.Stat.Pzxid
	}
	return read.Stat.Mzxid
}

// forEachWatchedZnode calls visit with the events and the successful reads of one session for one znode.
func forEachWatchedZnode(records []*Record, visit func([]*Record)) {
	records = slices.DeleteFunc(records, func(r *Record) bool { return r.Op != opEvent && r.Stat == nil })
	for _, session := range bySession(records) {
		for _, znode := range byPath(session) {
			visit(znode)
		}
	}
}

func checkWatchBeforeData(h *History, v *Verdict) {
	forEachWatchedZnode(h.of(roleOneShot), func(records []*Record) {
		var watch *Record
		for _, r := range records {
			if watch != nil && (r.Op == opEvent || lastChange(r) > lastChange(watch)) {
				v.Cases++
				if r.Op != opEvent {
					v.violated("a read shows a change before the event of the watch on that znode", watch, r)
				}
				watch = nil
			}
			if r.Watch && watch == nil {
				watch = r
			}
		}
	})
}

func checkWatchOnce(h *History, v *Verdict) {
	forEachWatchedZnode(h.of(roleOneShot), func(records []*Record) {
		var watch, fired, event *Record
		for _, r := range records {
			if r.Op == opEvent {
				v.Cases++
				if watch == nil {
					v.violated("an event arrives although the client has no watch on that znode", r)
				}
				watch, fired, event = nil, watch, r
				continue
			}
			// An event does not advance the client's zxid, so the next server may be behind it.
			if fired != nil && r.Connection == event.Connection && lastChange(r) <= lastChange(fired) {
				v.violated("a watch has fired although its znode has not changed", fired, event, r)
			}
			if fired = nil; r.Watch && watch == nil {
				watch = r
			}
		}
	})
}

// forEachGap calls visit with two consecutive reads of a znode under a persistent watch, and the events between them.
func forEachGap(h *History, visit func(before, after *Record, events []*Record)) {
	forEachWatchedZnode(h.of(rolePersistent), func(records []*Record) {
		before := -1
		for at, r := range records {
			if r.Op == opEvent {
				continue
			}
			if before >= 0 {
				visit(records[before], r, records[before+1:at])
			}
			before = at
		}
	})
}

func checkPersistentWatch(h *History, v *Verdict) {
	forEachGap(h, func(before, after *Record, events []*Record) {
		if before.Connection != after.Connection {
			return
		}
		changes := int(after.Stat.Version - before.Stat.Version)
		v.Cases += changes
		if len(events) != changes {
			v.violated(fmt.Sprintf("between two reads there are %d changes, but %d events", changes, len(events)), before, after)
		}
	})
	for _, records := range byConnection(h.of(rolePersistent)) {
		// Apache 3.8 sends the zxid -1.
		events := slices.DeleteFunc(records, func(r *Record) bool { return r.Op != opEvent || r.Zxid < 0 })
		for at := 1; at < len(events); at++ {
			if events[at].Zxid < events[at-1].Zxid {
				v.violated("events are not in the order of their writes", events[at-1], events[at])
			}
		}
	}
}

func checkWatchCatchUp(h *History, v *Verdict) {
	checkCatchUpInModel(h, v)
	forEachGap(h, func(before, after *Record, events []*Record) {
		if before.Connection == after.Connection || after.Stat.Mzxid <= before.Stat.Mzxid {
			return
		}
		v.Cases++
		if !slices.ContainsFunc(events, func(event *Record) bool { return event.Zxid >= after.Stat.Mzxid || event.Zxid < 0 }) {
			v.violated("after a reconnection, a read shows a change for which there was no event", before, after)
		}
	})
}
