// The client protocol (docs/internals/protocol/client-protocol.md), as far as the clients need it. Client libraries hide what the checks
// rest on: the zxid of each response, the order of responses and events, and which connection carried a request.

package main

import (
	"encoding/binary"
	"fmt"
)

const (
	opCreate        Op = "create"
	opDelete        Op = "delete"
	opExists        Op = "exists"
	opGetData       Op = "getData"
	opSetData       Op = "setData"
	opSetACL        Op = "setACL"
	opSync          Op = "sync"
	opPing          Op = "ping"
	opGetChildren   Op = "getChildren2"
	opCheck         Op = "check"
	opMulti         Op = "multi"
	opMultiRead     Op = "multiRead"
	opRemoveWatches Op = "removeWatches"
	opAuth          Op = "auth"
	opSetWatches    Op = "setWatches2"
	opAddWatch      Op = "addWatch"
	opClose         Op = "closeSession"
)

var opCodes = map[Op]int32{
	opCreate: 1, opDelete: 2, opExists: 3, opGetData: 4, opSetData: 5, opSetACL: 7, opSync: 9, opPing: 11, opGetChildren: 12,
	opCheck: 13, opMulti: 14, opRemoveWatches: 18, opMultiRead: 22, opAuth: 100, opSetWatches: 105, opAddWatch: 106, opClose: -11,
}

// opCode returns the number of a request's type. Containers and TTL znodes have their own.
func opCode(r *Record) int32 {
	switch {
	case r.Op == opCreate && r.Mode == modeContainer:
		return txnCreateContainer
	case r.Op == opCreate && r.Mode == modeTTL:
		return txnCreateTTL
	}
	return opCodes[r.Op]
}

const (
	xidEvent, xidPing, xidAuth = -1, -2, -4

	errNotReached              = -2
	errNoNode                  = -101
	errNoAuth                  = -102
	errBadVersion              = -103
	errNoChildrenForEphemerals = -108
	errNodeExists              = -110
	errNotEmpty                = -111
	errSessionExpired          = -112
	errNoWatcher               = -121

	eventCreated, eventDeleted, eventDataChanged, eventChildrenChanged = 1, 2, 3, 4

	anyVersion                                             = -1
	anyWatches                                             = 3
	modeEphemeral, modeSequential, modeEphemeralSequential = 1, 2, 3
	modeContainer, modeTTL                                 = 4, 5
	modePersistent, modePersistentRecursive                = 0, 1
	permRead, permsReadWrite, permsAll                     = 1, 3, 31
)

// watchSet is what a client restores when it reconnects.
type watchSet struct {
	// The last zxid that the client has seen.
	Since int64    `json:"since"`
	Data  []string `json:"data,omitempty"`
	// Those of an exists that has found no znode.
	Missing    []string `json:"missing,omitempty"`
	Children   []string `json:"children,omitempty"`
	Persistent []string `json:"persistent,omitempty"`
	Recursive  []string `json:"recursive,omitempty"`
}

type encoder []byte

func (e *encoder) int(value int32)  { *e = binary.BigEndian.AppendUint32(*e, uint32(value)) }
func (e *encoder) long(value int64) { *e = binary.BigEndian.AppendUint64(*e, uint64(value)) }

func (e *encoder) bool(value bool) {
	if *e = append(*e, 0); value {
		(*e)[len(*e)-1] = 1
	}
}

// string appends the full form of a path or a value (large.go).
func (e *encoder) string(value string) {
	e.buffer(expand(value))
}

func (e *encoder) buffer(value string) {
	e.int(int32(len(value)))
	*e = append(*e, value...)
}

func (e *encoder) strings(values []string) {
	e.int(int32(len(values)))
	for _, value := range values {
		e.string(value)
	}
}

func (e *encoder) frame(put func()) {
	start := len(*e)
	e.int(0)
	put()
	binary.BigEndian.PutUint32((*e)[start:], uint32(len(*e)-start-4))
}

func (e *encoder) permission(perms int32, scheme, id string) {
	e.int(perms)
	e.string(scheme)
	e.string(id)
}

func (e *encoder) multiHeader(code int32, isEnd bool) {
	e.int(code)
	e.bool(isEnd)
	e.int(-1)
}

// body appends a request without its header.
func (e *encoder) body(r *Record) {
	if r.Path != "" {
		e.string(r.Path)
	}
	switch r.Op {
	case opCreate:
		e.string(r.Value)
		e.int(1)
		e.permission(permsAll, "world", "anyone")
		e.int(r.Mode)
		if r.Mode == modeTTL {
			e.long(r.TTL)
		}
	case opRemoveWatches:
		e.int(anyWatches)
	case opDelete, opCheck:
		e.int(r.Version)
	case opExists, opGetData, opGetChildren:
		e.bool(r.Watch)
	case opSetData:
		e.string(r.Value)
		e.int(r.Version)
	case opSetACL:
		if r.Mode == 0 {
			e.int(1)
		} else {
			e.int(2)
			e.permission(r.Mode, "world", "anyone")
		}
		e.permission(permsAll, "auth", "")
		e.int(r.Version)
	case opMulti, opMultiRead:
		for _, part := range r.Parts {
			e.multiHeader(opCodes[part.Op], false)
			e.body(part)
		}
		e.multiHeader(-1, true)
	case opAuth:
		e.int(0)
		e.string("digest")
		e.string(r.Value)
	case opSetWatches:
		watches := r.Watches
		e.long(watches.Since)
		for _, paths := range [][]string{watches.Data, watches.Missing, watches.Children, watches.Persistent, watches.Recursive} {
			e.strings(paths)
		}
	case opAddWatch:
		e.int(r.Mode)
	}
}

// decoder panics at a malformed frame, which fails the run.
type decoder []byte

func (d *decoder) take(count int) []byte {
	if count > len(*d) {
		panic(fmt.Sprintf("a server has sent a frame that is %d bytes too short", count-len(*d)))
	}
	taken := (*d)[:count]
	*d = (*d)[count:]
	return taken
}

func (d *decoder) int() int32     { return int32(binary.BigEndian.Uint32(d.take(4))) }
func (d *decoder) long() int64    { return int64(binary.BigEndian.Uint64(d.take(8))) }
func (d *decoder) buffer() string { return string(d.take(int(max(d.int(), 0)))) }
func (d *decoder) string() string { return shorten(d.buffer()) }

func (d *decoder) stat() *Stat {
	return &Stat{
		Czxid: d.long(), Mzxid: d.long(), Ctime: d.long(), Mtime: d.long(),
		Version: d.int(), Cversion: d.int(), Aversion: d.int(),
		Owner: d.long(), DataLength: d.int(), NumChildren: d.int(), Pzxid: d.long(),
	}
}

// result reads the body of a successful response into r. A failed multi gets the error of the part that has failed.
func (d *decoder) result(r *Record) {
	switch r.Op {
	case opCreate:
		// The Stat that follows for a container or a TTL znode is left unread.
		r.Data = d.string()
	case opExists, opSetData, opSetACL:
		r.Stat = d.stat()
	case opGetData:
		r.Data, r.Stat = d.string(), d.stat()
	case opGetChildren:
		for count := d.int(); count > 0; count-- {
			r.Children = append(r.Children, d.string())
		}
		r.Stat = d.stat()
	case opMulti, opMultiRead:
		for _, part := range r.Parts {
			code := d.int()
			d.take(5) // the rest of the part's header
			if code != -1 {
				d.result(part)
			} else if part.Err = d.int(); part.Err != 0 && part.Err != errNotReached {
				r.Err = part.Err
			}
		}
	}
}
