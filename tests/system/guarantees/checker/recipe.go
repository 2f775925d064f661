// The lock recipe of Curator and kazoo: an ephemeral sequential znode below a container, and a watch on its predecessor. A client
// whose create has no response gives up as they do: it reconnects, lists the znodes, and deletes its own.

package main

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"
)

const (
	roleContender = "contender"
	recipesPath   = "/recipes"
	// A waiter gives up after this time.
	acquireTimeout = time.Second
)

// guardOf returns the znode to which only the holder of this lock writes.
func guardOf(lock string) string {
	return lock + "-guard"
}

func hireContenders(t *team) {
	const locks = 4
	lockOf := func(number int) string { return fmt.Sprintf("%s/%d", recipesPath, number%locks) }
	t.znodes = append(t.znodes, recipesPath)
	for number := 0; number < locks; number++ {
		t.znodes = append(t.znodes, guardOf(lockOf(number)))
	}
	t.hire(roleContender, 2*locks, func(c *Client, number int) {
		c.responseTimeout = shortWait
		for lock := lockOf(number); c.ready(); c.idle(c.upTo(100 * time.Millisecond)) {
			create := c.call(&Record{Op: opCreate, Path: lock + "/" + c.name + sequenceMark, Value: c.newValue(), Mode: modeEphemeralSequential})
			switch {
			case create.Err == errNoNode:
				c.call(&Record{Op: opCreate, Path: lock, Mode: modeContainer})
			case create.succeeded():
				if awaitTurn(c, create.Data) {
					c.call(&Record{Op: opSetData, Path: guardOf(lock), Value: c.newValue(), Version: anyVersion})
				}
				deleteOwnZnodes(c, lock)
			default:
				deleteOwnZnodes(c, lock)
			}
		}
	})
}

// awaitTurn returns whether own has become the first of its siblings.
func awaitTurn(c *Client, own string) bool {
	lock, hasEvent := path.Dir(own), false
	c.onEvent = func(*Record) { hasEvent = true }
	for end := time.Now().Add(acquireTimeout); time.Now().Before(end) && c.resume(); {
		queue := inOrderOfCreation(c.call(&Record{Op: opGetChildren, Path: lock}).Children)
		place := slices.Index(queue, path.Base(own))
		if place <= 0 {
			return place == 0
		}
		hasEvent = false
		if c.call(&Record{Op: opGetData, Path: lock + "/" + queue[place-1], Watch: true}).succeeded() {
			c.idleUntil(end, func() bool { return hasEvent })
		}
	}
	return false
}

// deleteOwnZnodes returns when a list has none of them, or the session has ended.
func deleteOwnZnodes(c *Client, lock string) {
	for c.resume() {
		list := c.call(&Record{Op: opGetChildren, Path: lock})
		own := slices.IndexFunc(list.Children, func(name string) bool { return strings.HasPrefix(name, c.name+sequenceMark) })
		if own >= 0 {
			c.call(&Record{Op: opDelete, Path: lock + "/" + list.Children[own], Version: anyVersion})
		} else if list.isDecided() {
			return
		}
	}
}

func inOrderOfCreation(names []string) []string {
	names = slices.Clone(names)
	slices.SortFunc(names, func(a, b string) int {
		_, first := splitEntry(a)
		_, second := splitEntry(b)
		return first - second
	})
	return names
}

// checkRecipeHolders checks that a session holds the lock at the zxid of each write that it makes as the holder.
func checkRecipeHolders(h *History, v *Verdict) {
	h.forEachAtItsZxid(h.of(roleContender), func(model *Replay, write *Record) {
		if write.Op != opSetData || !write.succeeded() {
			return
		}
		v.Cases++
		lock := strings.TrimSuffix(write.Path, guardOf(""))
		queue := inOrderOfCreation(model.read(&Record{Op: opGetChildren, Path: lock}).Children)
		if len(queue) == 0 || model.znodes[lock+"/"+queue[0]].stat.Owner != write.Session {
			v.violated("a client that has followed the lock recipe writes without holding the lock", write)
		}
	})
}
