// exact-events, and a part of watch-catch-up: follows the watches of each connection through the model's changes, and compares the
// events that they must fire with those that have arrived.

package main

import (
	"fmt"
	"path"
	"slices"
	"sort"
)

// watchTable has the watches of one connection: for each path, the line of the response that has set the watch.
type watchTable struct {
	data, children, persistent, recursive map[string]int
}

func newWatchTable() *watchTable {
	return &watchTable{data: map[string]int{}, children: map[string]int{}, persistent: map[string]int{}, recursive: map[string]int{}}
}

// fire uses up the one-time watches of a change. It returns the line of the oldest watch that fires, or 0.
func (w *watchTable) fire(c change) (oldest int) {
	lines := []int{w.persistent[c.path]}
	if c.event != eventChildrenChanged {
		lines = append(lines, w.data[c.path])
		delete(w.data, c.path)
		for at := c.path; at != "/"; at = path.Dir(at) {
			lines = append(lines, w.recursive[at])
		}
	}
	if c.event == eventChildrenChanged || c.event == eventDeleted {
		lines = append(lines, w.children[c.path])
		delete(w.children, c.path)
	}
	for _, line := range lines {
		if line != 0 && (oldest == 0 || line < oldest) {
			oldest = line
		}
	}
	return oldest
}

// follow sets or removes the watches of a request that has its response.
func (w *watchTable) follow(r *Record) {
	switch {
	case r.Watch && r.Op == opGetChildren && r.Err == 0:
		addWatches(w.children, r.line, r.Path)
	case r.Watch && r.Err == 0, r.Watch && r.Op == opExists && r.Err == errNoNode:
		addWatches(w.data, r.line, r.Path)
	case r.Op == opAddWatch && r.Err == 0 && r.Mode == modePersistentRecursive:
		addWatches(w.recursive, r.line, r.Path)
	case r.Op == opAddWatch && r.Err == 0:
		addWatches(w.persistent, r.line, r.Path)
	case r.Op == opRemoveWatches:
		for _, watches := range w.all() {
			delete(watches, r.Path)
		}
	}
}

func (w *watchTable) all() []map[string]int {
	return []map[string]int{w.data, w.children, w.persistent, w.recursive}
}

func (w *watchTable) has(watched string) bool {
	return slices.ContainsFunc(w.all(), func(watches map[string]int) bool { return watches[watched] != 0 })
}

func addWatches(watches map[string]int, line int, paths ...string) {
	for _, watched := range paths {
		if watches[watched] == 0 {
			watches[watched] = line
		}
	}
}

// restoration is what a setWatches must do (docs/internals/protocol/semantics.md, 6.2).
type restoration struct {
	watches *watchTable
	// The events of the one-time watches that fire at once.
	events []change
}

func restore(tree *Tree, request *Record) *restoration {
	wanted, result := request.Watches, &restoration{watches: lastingWatches(request)}
	fireOrWatch := func(watches map[string]int, watched string, event int32) {
		if event == 0 {
			watches[watched] = request.line
		} else {
			result.events = append(result.events, change{event: event, path: watched})
		}
	}
	// The event of a watch on a znode that existed, or 0 if nothing has happened to it.
	missedEvent := func(watched string, ifChanged int32) int32 {
		node := tree.znodes[watched]
		if node == nil {
			return eventDeleted
		}
		changedAt := node.stat.Mzxid
		if ifChanged == eventChildrenChanged {
			changedAt = node.stat.Pzxid
		}
		if changedAt > wanted.Since {
			return ifChanged
		}
		return 0
	}
	for _, watched := range wanted.Data {
		fireOrWatch(result.watches.data, watched, missedEvent(watched, eventDataChanged))
	}
	for _, watched := range wanted.Missing {
		var event int32
		if tree.znodes[watched] != nil {
			event = eventCreated
		}
		fireOrWatch(result.watches.data, watched, event)
	}
	for _, watched := range wanted.Children {
		fireOrWatch(result.watches.children, watched, missedEvent(watched, eventChildrenChanged))
	}
	return result
}

func lastingWatches(setWatches *Record) *watchTable {
	watches := newWatchTable()
	addWatches(watches.persistent, setWatches.line, setWatches.Watches.Persistent...)
	addWatches(watches.recursive, setWatches.line, setWatches.Watches.Recursive...)
	return watches
}

// timeline is all changes of a log, in order.
type timeline []change

func (h *History) timeline() timeline {
	model := h.replay()
	model.advanceTo(1 << 62)
	return model.changes
}

// between returns the changes after the first zxid, up to the last.
func (t timeline) between(first, last int64) timeline {
	countUpTo := func(zxid int64) int { return sort.Search(len(t), func(at int) bool { return t[at].txn.zxid > zxid }) }
	return t[min(countUpTo(first), countUpTo(last)):countUpTo(last)]
}

// reports is true if this event tells of the change. Apache 3.8 sends no zxids.
func (r *Record) reports(c change) bool {
	return r.Mode == c.event && r.Path == c.path && (r.Zxid < 0 || c.txn != nil && r.Zxid == c.txn.zxid)
}

// eventCheck judges the records of one connection.
type eventCheck struct {
	*Verdict
	changes timeline
	watches *watchTable
	// The zxid up to which the changes have been compared.
	zxid int64
	// The events that no change has explained yet.
	arrived []*Record
}

func checkExactEvents(h *History, v *Verdict) {
	if len(h.log.txns) == 0 {
		return
	}
	restorations := map[*Record]*restoration{}
	h.forEachAtItsZxid(h.records, func(model *Replay, r *Record) {
		if r.Op == opSetWatches {
			restorations[r] = restore(model.Tree, r)
		}
	})
	changes := h.timeline()
	for _, records := range byConnection(h.records) {
		if slices.ContainsFunc(records, func(r *Record) bool { return r.Op == opEvent || r.setsWatch() }) {
			check := &eventCheck{Verdict: v, changes: changes, watches: newWatchTable()}
			check.run(records, restorations)
		}
	}
}

// run stops at the first violation, because later events could not be matched with their changes.
func (e *eventCheck) run(records []*Record, restorations map[*Record]*restoration) {
	for _, r := range records {
		switch {
		case r.Op == opEvent:
			e.arrived = append(e.arrived, r)
		case r.Op == opSetWatches && !r.showsState():
			// The events before it may belong to it.
			return
		case r.Op == opSetWatches:
			// Clients send it before they set any other watch.
			if !e.compareRestoration(r, restorations[r]) {
				return
			}
			e.watches, e.zxid, e.arrived = restorations[r].watches, r.Zxid, nil
		case r.showsState() && r.Op != opClose:
			if !e.compareUpTo(r) {
				return
			}
			if r.Op == opRemoveWatches && e.watches.has(r.Path) != (r.Err == 0) {
				e.violated("the response to a removeWatches does not fit the watches of its connection", r)
			}
			e.watches.follow(r)
		}
	}
	e.compareUpTo(nil)
}

// compareUpTo matches the changes that a response shows with the events before it. Without a response, it matches all events.
func (e *eventCheck) compareUpTo(response *Record) bool {
	first, last := e.zxid, int64(1<<62)
	if response != nil {
		last = response.Zxid
	}
	e.zxid = last
	if first == 0 && len(e.arrived) == 0 {
		return true
	}
	for _, c := range e.changes.between(first, last) {
		if response == nil && len(e.arrived) == 0 {
			return true
		}
		watchLine := e.watches.fire(c)
		if watchLine == 0 || !c.isPublic {
			continue
		}
		e.Cases++
		if len(e.arrived) == 0 {
			e.violated(fmt.Sprintf("a response has arrived before the %v", c), response)
			return false
		}
		event := e.arrived[0]
		if !event.reports(c) {
			e.violated(fmt.Sprintf("expected the %v, but event %d has arrived", c, event.Mode), event)
			return false
		}
		if event.line < watchLine {
			e.violated("an event has arrived before the response that sets its watch", event)
			return false
		}
		e.arrived = e.arrived[1:]
	}
	if response == nil && len(e.arrived) > 0 {
		e.violated(fmt.Sprintf("event %d has arrived, which no change and watch explain", e.arrived[0].Mode), e.arrived[0])
	}
	return true
}

// compareRestoration checks the events before the response to a setWatches: first those of one-time watches, then a catch-up.
func (e *eventCheck) compareRestoration(request *Record, expected *restoration) bool {
	for at, c := range expected.events {
		e.Cases++
		if at >= len(e.arrived) || !e.arrived[at].reports(c) {
			e.violated(fmt.Sprintf("a restored watch has not fired event %d for %s", c.event, c.path), request)
			return false
		}
	}
	missed, lasting := e.changes.between(request.Watches.Since, request.Zxid), lastingWatches(request)
	for _, event := range e.arrived[len(expected.events):] {
		e.Cases++
		if at := slices.IndexFunc(missed, event.reports); at < 0 || lasting.fire(missed[at]) == 0 {
			e.violated(fmt.Sprintf("after a reconnection, event %d tells of no change that the client has missed", event.Mode), event, request)
			return false
		}
	}
	return true
}

// checkCatchUpInModel checks that a reconnected client is told of the last change of each znode under its persistent watches.
func checkCatchUpInModel(h *History, v *Verdict) {
	changes := h.timeline()
	for _, records := range byConnection(h.records) {
		at := slices.IndexFunc(records, func(r *Record) bool { return r.Op == opSetWatches && r.succeeded() })
		if at < 0 {
			continue
		}
		connect, request := records[0], records[at]
		for _, c := range lastChanges(changes.between(request.Watches.Since, request.Zxid), lastingWatches(request)) {
			// The limits in docs/application-guide/client-behaviour.md.
			isOld := c.txn.time < h.wallMs(request.Return)-connect.TimeoutMs
			isInSnapshot := h.log.hasSnapshot(request.Server, c.txn.zxid, request.Zxid)
			if isOld || c.event == eventDeleted && (isInSnapshot || slices.Contains(request.Watches.Missing, c.path)) {
				continue
			}
			v.Cases++
			if !isToldOf(records[:at], c) {
				v.violated(fmt.Sprintf("after a reconnection, the client is not told of the %v", c), request)
			}
		}
	}
}

// lastChanges returns, for each znode, the last change of itself and of its list of children that these watches cover.
func lastChanges(changes timeline, watches *watchTable) map[string]change {
	last := map[string]change{}
	for _, c := range changes {
		listKey := c.path + "/"
		switch {
		case watches.fire(c) == 0:
		case c.event == eventChildrenChanged:
			last[listKey] = c
		case c.event == eventDeleted:
			delete(last, listKey)
			last[c.path] = c
		default:
			last[c.path] = c
		}
	}
	return last
}

// isToldOf is true if the last of these events about the same thing agrees with the change.
// A creation stands for a write in the same multi.
func isToldOf(records []*Record, c change) (isTold bool) {
	for _, r := range records {
		isAboutList := r.Mode == eventChildrenChanged
		if r.Op == opEvent && r.Zxid > 0 && r.Path == c.path && isAboutList == (c.event == eventChildrenChanged) {
			isCreatedWithIt := r.Mode == eventCreated && c.event == eventDataChanged && r.Zxid == c.txn.zxid
			isTold = r.Mode == c.event || isCreatedWithIt
		}
	}
	return isTold
}
