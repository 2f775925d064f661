// A model of the tree, written from docs/internals/protocol/semantics.md. It shares no code with the server.

package main

import (
	"fmt"
	"path"
	"slices"
)

type znode struct {
	data string
	// Without the fields that currentStat computes.
	stat     Stat
	children map[string]bool
	// How many children it has ever had.
	creations int32
	// The zxid of the last closeSession that has removed one of its children.
	childClosedAt int64
	// modeContainer, modeTTL, modeEphemeral or 0.
	kind     int32
	ttl      int64
	isPublic bool
}

func (z *znode) currentStat() *Stat {
	stat := z.stat
	stat.NumChildren = int32(len(z.children))
	stat.Cversion = 2*z.creations - stat.NumChildren
	stat.DataLength = int32(fullLength(z.data))
	return &stat
}

// change is something that a watch can fire for.
type change struct {
	txn      *Txn
	event    int32
	path     string
	isPublic bool
}

func (c change) String() string {
	return fmt.Sprintf("event %d for %s in %v", c.event, c.path, c.txn)
}

// Tree executes requests.
type Tree struct {
	znodes map[string]*znode
	// All changes so far, in the order in which their events are sent.
	changes []change
	// What takes back each step since the last commit.
	undo []func()
}

func newTree() *Tree {
	tree := &Tree{znodes: map[string]*znode{}}
	for _, builtIn := range []string{"/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"} {
		tree.znodes[builtIn] = &znode{children: map[string]bool{}, isPublic: true}
	}
	return tree
}

func (t *Tree) commit() {
	t.undo = t.undo[:0]
}

func (t *Tree) rollBack() {
	for at := len(t.undo) - 1; at >= 0; at-- {
		t.undo[at]()
	}
	t.undo = t.undo[:0]
}

// read returns the response to an exists, a getData or a getChildren.
func (t *Tree) read(request *Record) *Record {
	node := t.znodes[request.Path]
	if node == nil {
		return &Record{Err: errNoNode}
	}
	// Only the owner of privatePath logs in, and it does not read.
	if !node.isPublic {
		return &Record{Err: errNoAuth}
	}
	response := &Record{Stat: node.currentStat()}
	switch request.Op {
	case opGetData:
		response.Data = node.data
	case opGetChildren:
		for name := range node.children {
			response.Children = append(response.Children, name)
		}
		slices.Sort(response.Children)
	}
	return response
}

// write executes a write that is no multi, as a part of txn, and returns the response. It checks no permissions.
func (t *Tree) write(txn *Txn, request *Record) *Record {
	if request.Op == opCreate {
		return t.create(txn, request)
	}
	node := t.znodes[request.Path]
	if node == nil {
		return &Record{Err: errNoNode}
	}
	version := node.stat.Version
	if request.Op == opSetACL {
		version = node.stat.Aversion
	}
	if request.Version != anyVersion && request.Version != version {
		return &Record{Err: errBadVersion}
	}
	switch request.Op {
	case opDelete:
		return t.delete(txn, request.Path)
	case opSetData:
		t.willChange(node)
		node.data = request.Value
		node.stat.Version++
		node.stat.Mzxid, node.stat.Mtime = txn.zxid, txn.time
		t.notify(txn, eventDataChanged, request.Path, node)
		return &Record{Stat: node.currentStat()}
	case opSetACL:
		t.willChange(node)
		node.isPublic = request.Mode&permRead != 0
		node.stat.Aversion++
		return &Record{Stat: node.currentStat()}
	}
	return &Record{}
}

func (t *Tree) create(txn *Txn, request *Record) *Record {
	parent := t.znodes[path.Dir(request.Path)]
	if parent == nil {
		return &Record{Err: errNoNode}
	}
	created, kind := request.Path, request.Mode
	if kind == modeSequential || kind == modeEphemeralSequential {
		created += fmt.Sprintf("%010d", parent.creations)
		kind -= modeSequential
	}
	if t.znodes[created] != nil {
		return &Record{Err: errNodeExists}
	}
	if parent.kind == modeEphemeral {
		return &Record{Err: errNoChildrenForEphemerals}
	}
	node := &znode{data: request.Value, children: map[string]bool{}, kind: kind, ttl: request.TTL, isPublic: true}
	node.stat = Stat{Czxid: txn.zxid, Mzxid: txn.zxid, Pzxid: txn.zxid, Ctime: txn.time, Mtime: txn.time}
	if kind == modeEphemeral {
		node.stat.Owner = txn.session
	}
	t.willChange(parent)
	parent.creations++
	parent.stat.Pzxid = txn.zxid
	t.link(created, node)
	t.undo = append(t.undo, func() { t.unlink(created) })
	t.notify(txn, eventCreated, created, node)
	t.notify(txn, eventChildrenChanged, path.Dir(created), parent)
	return &Record{Data: created}
}

func (t *Tree) delete(txn *Txn, deleted string) *Record {
	node, parent := t.znodes[deleted], t.znodes[path.Dir(deleted)]
	if len(node.children) > 0 {
		return &Record{Err: errNotEmpty}
	}
	t.willChange(parent)
	parent.stat.Pzxid = txn.zxid
	if txn.kind == txnCloseSession {
		parent.childClosedAt = txn.zxid
	}
	t.unlink(deleted)
	t.undo = append(t.undo, func() { t.link(deleted, node) })
	t.notify(txn, eventDeleted, deleted, node)
	t.notify(txn, eventChildrenChanged, path.Dir(deleted), parent)
	return &Record{}
}

func (t *Tree) link(at string, node *znode) {
	t.znodes[at] = node
	t.znodes[path.Dir(at)].children[path.Base(at)] = true
}

func (t *Tree) unlink(at string) {
	delete(t.znodes, at)
	delete(t.znodes[path.Dir(at)].children, path.Base(at))
}

func (t *Tree) willChange(node *znode) {
	before := *node
	t.undo = append(t.undo, func() { *node = before })
}

func (t *Tree) notify(txn *Txn, event int32, at string, node *znode) {
	t.changes = append(t.changes, change{txn: txn, event: event, path: at, isPublic: node.isPublic})
	t.undo = append(t.undo, func() { t.changes = t.changes[:len(t.changes)-1] })
}
