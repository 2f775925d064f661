// Clients that send every kind of request, at random and for the same few znodes. Only the model can judge what they get.

package main

import (
	"slices"
	"time"
)

const (
	roleExplorer = "explorer"
	exploredPath = "/explored"
	// Below jute.maxbuffer, also for a multi with one such value.
	largeBytesMax = 900_000
)

type explorer struct {
	*Client
	// Apache 3.8 keeps only one mode for each path, so a client has either one-time watches or persistent ones.
	hasLastingWatches bool
	watches           watchSet
	// Znodes that it has seen in a list, which is how it finds sequential ones.
	listed []string
}

func hireExplorers(t *team) {
	t.znodes = append(t.znodes, exploredPath)
	t.hire(roleExplorer, 6, func(c *Client, number int) {
		e := &explorer{Client: c, hasLastingWatches: number >= 4}
		c.onConnect, c.onEvent = e.restoreWatches, e.forgetWatches
		for c.ready() {
			var requests []*Record
			for count := 1 + c.random.Intn(5); count > 0; count-- {
				requests = append(requests, c.send(e.nextRequest()))
			}
			c.await()
			for _, request := range requests {
				e.learnFrom(request)
			}
			if c.oneIn(100) {
				c.call(&Record{Op: opClose})
				c.forgetSession()
			}
			c.idle(c.upTo(20 * time.Millisecond))
			pauseOrMove(c, 20)
		}
	})
}

func pick[T any](c *Client, choices ...T) T {
	return choices[c.random.Intn(len(choices))]
}

func (e *explorer) nextPath() string {
	top := exploredPath + pick(e.Client, "/a", "/b", "/c")
	return top + pick(e.Client, "", "", "/x", "/y", "/x/deep")
}

func (e *explorer) nextRequest() *Record {
	switch roll := e.random.Intn(10); {
	case roll < 4:
		read := &Record{Op: pick(e.Client, opExists, opGetData, opGetChildren), Path: e.nextPath()}
		read.Watch = !e.hasLastingWatches && e.oneIn(2)
		return read
	case roll < 5:
		return e.nextWatchRequest()
	case roll < 6:
		multi := &Record{Op: opMulti}
		for count := 1 + e.random.Intn(3); count > 0; count-- {
			multi.Parts = append(multi.Parts, e.nextWrite(0, modeEphemeral, modeSequential))
		}
		if e.oneIn(3) {
			multi.Parts = append(multi.Parts, &Record{Op: opCheck, Path: e.nextPath(), Version: e.nextVersion()})
		}
		return multi
	}
	write := e.nextWrite(0, modeEphemeral, modeSequential, modeEphemeralSequential, modeContainer, modeContainer, modeTTL, modeTTL)
	if write.Value != "" && e.oneIn(100) {
		write.Value = enlarged(write.Value, 1000+e.random.Intn(largeBytesMax))
	}
	return write
}

func (e *explorer) nextWatchRequest() *Record {
	if !e.hasLastingWatches || e.oneIn(3) {
		return &Record{Op: opRemoveWatches, Path: e.nextPath()}
	}
	if e.oneIn(2) {
		return &Record{Op: opAddWatch, Path: exploredPath + "/a", Mode: modePersistentRecursive}
	}
	return &Record{Op: opAddWatch, Path: exploredPath + pick(e.Client, "/a/x", "/b", "/b/y", "/c"), Mode: modePersistent}
}

func (e *explorer) nextWrite(modes ...int32) *Record {
	if count := len(e.listed); count > 0 && e.oneIn(2) {
		last := e.listed[count-1]
		e.listed = e.listed[:count-1]
		return &Record{Op: opDelete, Path: last, Version: anyVersion}
	}
	switch e.random.Intn(4) {
	case 0:
		return &Record{Op: opDelete, Path: e.nextPath(), Version: e.nextVersion()}
	case 1:
		return &Record{Op: opSetData, Path: e.nextPath(), Value: e.newValue(), Version: e.nextVersion()}
	}
	create := &Record{Op: opCreate, Path: e.nextPath(), Value: e.newValue(), Mode: pick(e.Client, modes...)}
	switch create.Mode {
	case modeSequential, modeEphemeralSequential:
		create.Path += "/" + sequenceMark
	case modeTTL:
		create.TTL = 1 + e.random.Int63n(200)
	}
	return create
}

func (e *explorer) nextVersion() int32 {
	return pick[int32](e.Client, anyVersion, anyVersion, 0, 1)
}

// learnFrom notes what the client has to restore after a reconnection. A watch that has fired meanwhile is restored too, which a
// server cannot tell from one that has not.
func (e *explorer) learnFrom(r *Record) {
	watches := &e.watches
	switch {
	case !r.isDecided():
	case r.Op == opRemoveWatches:
		without(r.Path, &watches.Data, &watches.Missing, &watches.Children, &watches.Persistent, &watches.Recursive)
	case r.Op == opAddWatch && r.Mode == modePersistentRecursive:
		with(r.Path, &watches.Recursive)
	case r.Op == opAddWatch:
		with(r.Path, &watches.Persistent)
	case r.Watch && r.Op == opExists && r.Err == errNoNode:
		with(r.Path, &watches.Missing)
	case r.Watch && r.Op == opGetChildren && r.Err == 0:
		with(r.Path, &watches.Children)
	case r.Watch && r.Err == 0:
		with(r.Path, &watches.Data)
	}
	for _, name := range r.Children {
		if name[0] == sequenceMark[0] {
			with(r.Path+"/"+name, &e.listed)
		}
	}
}

func (e *explorer) forgetWatches(event *Record) {
	if event.Mode != eventChildrenChanged {
		without(event.Path, &e.watches.Data, &e.watches.Missing)
	}
	if event.Mode == eventChildrenChanged || event.Mode == eventDeleted {
		without(event.Path, &e.watches.Children)
	}
}

func (e *explorer) restoreWatches(isNewSession bool) {
	if isNewSession {
		e.watches = watchSet{}
		return
	}
	restored := e.watches
	e.send(&Record{Op: opSetWatches, Watches: &restored})
}

// with and without replace a list instead of changing it, because a pending setWatches may have it.
func with(path string, list *[]string) {
	if !slices.Contains(*list, path) {
		*list = append(slices.Clone(*list), path)
	}
}

func without(path string, lists ...*[]string) {
	for _, list := range lists {
		*list = slices.DeleteFunc(slices.Clone(*list), func(other string) bool { return other == path })
	}
}
