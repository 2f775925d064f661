// The client protocol (docs/protocol/client-protocol.md), as far as the clients need it. Client libraries hide what the checks
// rest on: the zxid of each response, the order of responses and events, and which connection carried a request.

package main

import (
	"encoding/binary"
	"fmt"
)

const (
	opCreate      Op = "create"
	opDelete      Op = "delete"
	opExists      Op = "exists"
	opGetData     Op = "getData"
	opSetData     Op = "setData"
	opSetACL      Op = "setACL"
	opSync        Op = "sync"
	opPing        Op = "ping"
	opGetChildren Op = "getChildren2"
	opCheck       Op = "check"
	opMulti       Op = "multi"
	opMultiRead   Op = "multiRead"
	opAuth        Op = "auth"
	opSetWatches  Op = "setWatches2"
	opAddWatch    Op = "addWatch"
	opClose       Op = "closeSession"
)

var opCodes = map[Op]int32{
	opCreate: 1, opDelete: 2, opExists: 3, opGetData: 4, opSetData: 5, opSetACL: 7, opSync: 9, opPing: 11, opGetChildren: 12,
	opCheck: 13, opMulti: 14, opMultiRead: 22, opAuth: 100, opSetWatches: 105, opAddWatch: 106, opClose: -11,
}

const (
	xidEvent, xidPing, xidAuth = -1, -2, -4

	errNotReached     = -2
	errNoNode         = -101
	errNoAuth         = -102
	errBadVersion     = -103
	errNodeExists     = -110
	errSessionExpired = -112

	anyVersion                    = -1
	modeEphemeral, modeSequential = 1, 2
	modePersistentRecursive       = 1
	permsReadWrite, permsAll      = 3, 31
)

// watchSet is what a client restores when it reconnects.
type watchSet struct {
	data, children, recursive []string
}

type encoder []byte

func (e *encoder) int(value int32)  { *e = binary.BigEndian.AppendUint32(*e, uint32(value)) }
func (e *encoder) long(value int64) { *e = binary.BigEndian.AppendUint64(*e, uint64(value)) }

func (e *encoder) bool(value bool) {
	if *e = append(*e, 0); value {
		(*e)[len(*e)-1] = 1
	}
}

func (e *encoder) string(value string) {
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

// body appends a request without its header. seenZxid is the last zxid that the client has seen.
func (e *encoder) body(r *Record, seenZxid int64) {
	if r.Path != "" {
		e.string(r.Path)
	}
	switch r.Op {
	case opCreate:
		e.string(r.Value)
		e.int(1)
		e.permission(permsAll, "world", "anyone")
		e.int(r.Mode)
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
			e.body(part, seenZxid)
		}
		e.multiHeader(-1, true)
	case opAuth:
		e.int(0)
		e.string("digest")
		e.string(r.Value)
	case opSetWatches:
		e.long(seenZxid)
		for _, paths := range [][]string{r.watches.data, nil, r.watches.children, nil, r.watches.recursive} {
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
func (d *decoder) string() string { return string(d.take(int(max(d.int(), 0)))) }

func (d *decoder) stat() *Stat {
	stat := &Stat{Czxid: d.long(), Mzxid: d.long()}
	d.take(16) // ctime, mtime
	stat.Version = d.int()
	d.take(4) // cversion
	stat.Aversion = d.int()
	d.take(12) // ephemeralOwner, dataLength
	stat.NumChildren, stat.Pzxid = d.int(), d.long()
	return stat
}

// result reads the body of a successful response into r. A failed multi gets the error of the part that has failed.
func (d *decoder) result(r *Record) {
	switch r.Op {
	case opCreate:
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
