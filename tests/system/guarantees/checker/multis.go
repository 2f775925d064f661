// atomic-multi: each multi gives two znodes the same value, and some fail between the two. Readers must always find them equal.

package main

import (
	"math"
	"time"
)

const (
	roleMulti           = "multi"
	leftPath, rightPath = "/left", "/right"
)

func hireMultis(t *team) {
	t.znodes = append(t.znodes, leftPath, rightPath)
	t.hire(roleMulti, 3, func(c *Client, _ int) {
		for c.ready() {
			value, check := c.newValue(), &Record{Op: opCheck, Path: rightPath, Version: anyVersion}
			if c.oneIn(3) {
				check.Version = math.MaxInt32
			}
			c.send(&Record{Op: opMulti, Value: value, Parts: []*Record{
				{Op: opSetData, Path: leftPath, Value: value, Version: anyVersion},
				check,
				{Op: opSetData, Path: rightPath, Value: value, Version: anyVersion},
			}})
			for count := 0; count < 4; count++ {
				c.call(&Record{Op: opMultiRead, Parts: []*Record{{Op: opGetData, Path: leftPath}, {Op: opGetData, Path: rightPath}}})
			}
			c.idle(c.upTo(30 * time.Millisecond))
		}
	})
}

func checkAtomicMulti(h *History, v *Verdict) {
	records, mustFail := h.of(roleMulti), map[string]*Record{}
	for _, r := range records {
		if r.Op == opMulti && r.Parts[1].Version != anyVersion {
			mustFail[r.Value] = r
			if r.succeeded() {
				v.violated("a multi has succeeded although its check cannot", r)
			}
		}
	}
	for _, read := range records {
		if read.Op != opMultiRead || !read.succeeded() {
			continue
		}
		v.Cases++
		left, right := read.Parts[0], read.Parts[1]
		if multi := mustFail[left.Data]; multi != nil {
			v.violated("a read shows a part of a multi that has failed", multi, read)
		} else if left.Data != right.Data || left.Data != "" && left.Stat.Mzxid != right.Stat.Mzxid {
			v.violated("a read shows one znode of the multi "+left.Data+", and the other of "+right.Data, read)
		}
	}
}
