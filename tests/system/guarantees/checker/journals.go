// durable-writes, at-most-once and session-order: each client pipelines sequential creates below a znode of its own, and never repeats
// one. So the names that the auditor finds show which creates have taken effect, how often, and in which order.

package main

import (
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"
)

const (
	roleJournal  = "journal"
	journalsPath = "/journals"
	journals     = 4
	// Separates the name of an entry from its sequence number.
	sequenceMark = "#"
)

func hireJournals(t *team) {
	t.znodes = append(t.znodes, journalsPath)
	parent := func(number int) string { return fmt.Sprintf("%s/%d", journalsPath, number) }
	for number := 0; number < journals; number++ {
		t.znodes, t.audited = append(t.znodes, parent(number)), append(t.audited, parent(number))
	}
	t.hire(roleJournal, journals, func(c *Client, number int) {
		c.onConnect = func(bool) {
			if c.oneIn(2) {
				if c.oneIn(2) {
					c.send(&Record{Op: opSync, Path: parent(number)})
				}
				c.send(&Record{Op: opExists, Path: parent(number)})
			}
		}
		for c.ready() {
			for count := 1 + c.random.Intn(6); count > 0; count-- {
				value := c.newValue()
				c.send(&Record{Op: opCreate, Path: parent(number) + "/" + value + sequenceMark, Value: value, Mode: modeSequential})
				if c.oneIn(2) {
					c.send(&Record{Op: opExists, Path: parent(number)})
				}
			}
			if c.oneIn(30) {
				c.abandon()
			}
			c.await()
			c.idle(c.upTo(30 * time.Millisecond))
		}
	})
}

// listing is a journal as the auditor has read it at one server.
type listing struct {
	read *Record
	// The sequence numbers of the znodes that each create has made, by the path in the request.
	numbers map[string][]int
}

// listings returns those of each journal, by its path.
func listings(h *History) map[string][]listing {
	found := map[string][]listing{}
	for _, read := range h.of(roleAuditor) {
		if read.Op != opGetChildren || !read.isDecided() || path.Dir(read.Path) != journalsPath {
			continue
		}
		numbers := map[string][]int{}
		for _, child := range read.Children {
			asked, number := splitEntry(read.Path + "/" + child)
			numbers[asked] = append(numbers[asked], number)
		}
		found[read.Path] = append(found[read.Path], listing{read, numbers})
	}
	return found
}

// splitEntry returns the path in a create, and the sequence number that the server has appended.
func splitEntry(created string) (string, int) {
	name, digits, _ := strings.Cut(created, sequenceMark)
	number, _ := strconv.Atoi(digits)
	return name + sequenceMark, number
}

// lastNumbers returns the sequence numbers of all journals, as the auditor has read them last.
func lastNumbers(h *History) map[string][]int {
	numbers := map[string][]int{}
	for _, all := range listings(h) {
		for asked, found := range all[len(all)-1].numbers {
			numbers[asked] = found
		}
	}
	return numbers
}

func checkDurableWrites(h *History, v *Verdict) {
	if h.log.missing != 0 {
		v.violated(fmt.Sprintf("no server's log has txn %#x, although later ones build on it", h.log.missing))
	}
	all := listings(h)
	for _, create := range h.of(roleJournal) {
		if create.Op != opCreate || !create.succeeded() {
			continue
		}
		v.Cases++
		_, number := splitEntry(create.Data)
		if len(all[path.Dir(create.Path)]) == 0 {
			v.violated("no server has shown the parent of an acknowledged create", create)
		}
		for _, listing := range all[path.Dir(create.Path)] {
			if found := listing.numbers[create.Path]; len(found) == 0 || len(found) == 1 && found[0] != number {
				v.violated("a server lacks "+create.Data+", which was acknowledged", create, listing.read)
				break
			}
		}
	}
}

func checkAtMostOnce(h *History, v *Verdict) {
	numbers := lastNumbers(h)
	for _, create := range h.of(roleJournal) {
		if create.Op != opCreate {
			continue
		}
		v.Cases++
		if found := numbers[create.Path]; len(found) > 1 {
			v.violated(fmt.Sprintf("one create has made the znodes with the numbers %v", found), create)
		} else if len(found) == 1 && create.isDecided() && create.Err != 0 {
			v.violated("a create that has failed has made a znode", create)
		}
	}
}

func checkSessionOrder(h *History, v *Verdict) {
	numbers := lastNumbers(h)
	for _, records := range byConnection(h.records) {
		var previous, previousCreate *Record
		for _, r := range records {
			if len(numbers[r.Path]) > 0 {
				if previousCreate != nil && numbers[r.Path][0] < numbers[previousCreate.Path][0] {
					v.violated("two creates have taken effect in the wrong order", previousCreate, r)
				}
				previousCreate = r
			}
			if !r.showsState() {
				continue
			}
			if previous != nil && r.Call < previous.Return {
				v.Cases++
			}
			switch {
			case previous == nil:
			case r.Xid < previous.Xid:
				v.violated("a response has overtaken that of an earlier request", previous, r)
			case r.Zxid < previous.Zxid || r.Zxid == previous.Zxid && r.isWrite() && r.succeeded():
				v.violated("a request has taken effect before an earlier one", previous, r)
			}
			previous = r
		}
	}
}
