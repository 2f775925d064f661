// linearizable-writes and linearizable-sync: clients compete for one znode at a time, and Porcupine looks for an order of their
// requests that explains all responses.

package main

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	roleRegister, roleProbe = "register", "probe"
	// The search takes exponential time in the number of concurrent requests, and a write without a response is concurrent with
	// all later ones. So the clients move on to another znode after this many requests, and each leaves at most one such write.
	requestsPerRegister = 200
	searchTimeout       = time.Minute
)

func hireRegisters(t *team) {
	t.znodes = append(t.znodes, "/registers")
	var requests atomic.Int64
	current := func() string { return fmt.Sprintf("/registers/%d", requests.Load()/requestsPerRegister) }
	t.hire(roleRegister, 6, func(c *Client, _ int) {
		var last *Record
		undecidedAt := ""
		for c.ready() {
			request := nextRegisterRequest(c, current(), last)
			if request.Path == undecidedAt {
				request = &Record{Op: opGetData, Path: request.Path}
			}
			if request.Op == opGetData && !c.oneIn(4) {
				c.send(&Record{Op: opSync, Path: request.Path})
			}
			if last = c.call(request); last.isWrite() && !last.isDecided() {
				undecidedAt = last.Path
			}
			requests.Add(1)
			c.idle(c.upTo(4 * time.Millisecond))
		}
	})
	// These do not wait for responses, so a server that was paused finds requests that are newer than the others' writes.
	t.hireAtEachServer(roleProbe, func(c *Client) {
		for probed := ""; c.ready(); c.idle(20 * time.Millisecond) {
			if path := current(); path != probed {
				c.send(&Record{Op: opSync, Path: path})
				c.send(&Record{Op: opGetData, Path: path})
				if probed != "" {
					c.send(&Record{Op: opSync, Path: probed})
					c.send(&Record{Op: opGetData, Path: probed})
				}
				probed = path
			}
		}
	})
}

func nextRegisterRequest(c *Client, path string, last *Record) *Record {
	switch {
	case last == nil || last.Err == errNoNode:
		return &Record{Op: opCreate, Path: path, Value: c.newValue()}
	case c.oneIn(40):
		return &Record{Op: opDelete, Path: path, Version: anyVersion}
	case c.oneIn(2):
		return &Record{Op: opGetData, Path: path}
	case last.Stat != nil && !c.oneIn(3):
		return &Record{Op: opSetData, Path: path, Value: c.newValue(), Version: last.Stat.Version}
	}
	return &Record{Op: opSetData, Path: path, Value: c.newValue(), Version: anyVersion}
}

// register is the state of a znode.
type register struct {
	exists  bool
	value   string
	version int32
}

// apply returns the next state and the error code.
func (state register) apply(r *Record) (register, int32) {
	switch {
	case r.Op == opCreate && state.exists:
		return state, errNodeExists
	case r.Op == opCreate:
		return register{true, r.Value, 0}, 0
	case !state.exists:
		return state, errNoNode
	case r.Op == opGetData:
		return state, 0
	case r.Version != anyVersion && r.Version != state.version:
		return state, errBadVersion
	case r.Op == opDelete:
		return register{}, 0
	}
	return register{true, r.Value, state.version + 1}, 0
}

var registerModel = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, input, _ any) (bool, any) {
		r := input.(*Record)
		next, code := state.(register).apply(r)
		if !r.isDecided() {
			return true, next
		}
		return r.Err == code && (r.Stat == nil || r.Stat.Version == next.version) && (r.Op != opGetData || r.Data == next.value), next
	},
	DescribeOperation: func(input, _ any) string {
		r := input.(*Record)
		return fmt.Sprintf("line %d: %s %s (version %d) -> error %d %s %+v", r.line, r.Op, r.Value, r.Version, r.Err, r.Data, r.Stat)
	},
}

// linearize checks the requests for each znode. A read takes part if it is in calls, which has the time of its sync.
func linearize(h *History, v *Verdict, calls map[*Record]int64) {
	clients := map[string]int{}
	for _, records := range byPath(append(h.of(roleRegister), h.of(roleProbe)...)) {
		var operations []porcupine.Operation
		for _, r := range records {
			call, isSynced := calls[r]
			if r.isWrite() {
				call = r.Call
			} else if !isSynced {
				continue
			}
			end := r.Return
			if !r.isDecided() {
				// It may take effect at any later time. At the very end, that is the same as never.
				end = math.MaxInt64 / 2
			}
			if _, isKnown := clients[r.Client]; !isKnown {
				clients[r.Client] = len(clients)
			}
			operations = append(operations, porcupine.Operation{ClientId: clients[r.Client], Input: r, Call: call, Return: end})
		}
		if len(operations) == 0 {
			continue
		}
		switch porcupine.CheckOperationsTimeout(registerModel, operations, searchTimeout) {
		case porcupine.Unknown:
			v.Undecided++
		case porcupine.Illegal:
			reason := fmt.Sprintf("no order of the requests for %s explains their responses", records[0].Path)
			if v.Violations == 0 {
				reason += "; see " + visualize(h, v, operations)
			}
			v.violated(reason)
		}
	}
}

// visualize writes a web page beside the history, and returns its name.
func visualize(h *History, v *Verdict, operations []porcupine.Operation) string {
	page := filepath.Join(filepath.Dir(h.file), v.Name+".html")
	_, info := porcupine.CheckOperationsVerbose(registerModel, operations, searchTimeout)
	if err := porcupine.VisualizePath(registerModel, info, page); err != nil {
		return fmt.Sprintf("the history (%v)", err)
	}
	return page
}

func checkLinearizableWrites(h *History, v *Verdict) {
	linearize(h, v, nil)
	checkWritesInModel(h, v)
	// For the writes of all clients, the order of the zxids must agree with real time.
	var writes []*Record
	for _, r := range h.records {
		if r.isWrite() && r.succeeded() {
			writes = append(writes, r)
		}
	}
	slices.SortFunc(writes, func(a, b *Record) int { return cmp.Compare(a.Zxid, b.Zxid) })
	var lastSent *Record
	for at, write := range writes {
		v.Cases++
		if at > 0 && writes[at-1].Zxid == write.Zxid {
			v.violated("two writes have the same zxid", writes[at-1], write)
		} else if at > 0 && write.Return < lastSent.Call {
			v.violated("a write has a lower zxid than one that was acknowledged before it was sent", lastSent, write)
		}
		if at == 0 || write.Call > lastSent.Call {
			lastSent = write
		}
	}
}

func checkLinearizableSync(h *History, v *Verdict) {
	calls := map[*Record]int64{}
	for _, records := range byConnection(append(h.of(roleRegister), h.of(roleProbe)...)) {
		for at, read := range records[1:] {
			if sync := records[at]; sync.Op == opSync && sync.succeeded() && read.Op == opGetData && read.isDecided() {
				calls[read] = sync.Call
				v.Cases++
			}
		}
	}
	linearize(h, v, calls)
}
