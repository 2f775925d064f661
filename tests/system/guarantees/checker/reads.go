// consistent-reads and monotonic-reads. They apply to the reads of all clients; the roamers add reconnections.

package main

import (
	"cmp"
	"slices"
	"sort"
	"time"
)

const roleRoamer = "roamer"

func hireRoamers(t *team) {
	t.hire(roleRoamer, 4, func(c *Client, _ int) {
		for c.ready() {
			for count := 0; count < 8; count++ {
				c.send(&Record{Op: opGetData, Path: leftPath})
			}
			c.await()
			c.idle(c.upTo(30 * time.Millisecond))
			if c.oneIn(4) {
				c.disconnect()
			}
		}
	})
}

func checkMonotonicReads(h *History, v *Verdict) {
	for _, records := range bySession(h.records) {
		var newest *Record
		for _, r := range records {
			if !r.showsState() {
				continue
			}
			if newest != nil && newest.Connection != r.Connection {
				v.Cases++
				if r.Zxid < newest.Zxid {
					v.violated("after a reconnection, a session sees an older state than before", newest, r)
				}
			}
			newest = r
		}
	}
}

// znodeWrites are the requests that may have changed the data of one znode.
type znodeWrites struct {
	byValue map[string]*Record
	// Those that have succeeded, by zxid.
	acknowledged []*Record
	// Whether a delete has no response.
	mayBeDeleted bool
}

// lastUpTo returns the last acknowledged write with at most this zxid, or nil.
func (w *znodeWrites) lastUpTo(zxid int64) *Record {
	if count := sort.Search(len(w.acknowledged), func(at int) bool { return w.acknowledged[at].Zxid > zxid }); count > 0 {
		return w.acknowledged[count-1]
	}
	return nil
}

func writesByPath(h *History) map[string]*znodeWrites {
	all := map[string]*znodeWrites{}
	for _, r := range h.records {
		for _, part := range r.parts() {
			if part.Op == opCreate && part.Mode != 0 || part.Op != opCreate && part.Op != opSetData && part.Op != opDelete {
				continue
			}
			if all[part.Path] == nil {
				all[part.Path] = &znodeWrites{byValue: map[string]*Record{}}
			}
			writes := all[part.Path]
			writes.byValue[part.Value] = r
			writes.mayBeDeleted = writes.mayBeDeleted || r.Op == opDelete && !r.isDecided()
			if r.succeeded() {
				writes.acknowledged = append(writes.acknowledged, r)
			}
		}
	}
	for _, writes := range all {
		slices.SortFunc(writes.acknowledged, func(a, b *Record) int { return cmp.Compare(a.Zxid, b.Zxid) })
	}
	return all
}

func checkConsistentReads(h *History, v *Verdict) {
	all := writesByPath(h)
	for _, read := range h.records {
		for _, part := range read.parts() {
			if part.Op == opGetData && read.isDecided() && (part.Stat != nil || part.Err == errNoNode) {
				v.Cases++
				writes := all[part.Path]
				if writes == nil {
					writes = &znodeWrites{}
				}
				checkRead(v, read, part, writes)
			}
		}
	}
	checkVersions(h, v)
}

// checkRead checks that a getData, which may be a part of read, shows the znode as it was at the zxid of the response.
func checkRead(v *Verdict, read, part *Record, writes *znodeWrites) {
	last := writes.lastUpTo(read.Zxid)
	if part.Stat == nil {
		if last != nil && last.Op != opDelete && !writes.mayBeDeleted {
			v.violated("a read does not find a znode that existed at its zxid", last, read)
		}
		return
	}
	switch write := writes.byValue[part.Data]; {
	case last != nil && last.Zxid > part.Stat.Mzxid:
		v.violated("a read misses a write that precedes its zxid", last, read)
	case part.Stat.Mzxid > read.Zxid:
		v.violated("a read shows a write that follows its zxid", read)
	case part.Data == "" && part.Stat.Version == 0:
		// The znode is as it was set up.
	case write == nil || write.Call > read.Return:
		v.violated("a read returns the value "+part.Data+", which nobody has written", read)
	case write.isDecided() && (write.Err != 0 || write.Zxid != part.Stat.Mzxid):
		v.violated("a read returns the value of a write that has failed, or has another zxid", write, read)
	}
}

// checkVersions checks that all Stats of a znode fit one history. If a read has shown a write that was lost later, the next write
// gets the same version.
func checkVersions(h *History, v *Verdict) {
	type znode struct {
		path  string
		czxid int64
	}
	type sighting struct {
		*Stat
		by *Record
	}
	all := map[znode][]sighting{}
	for _, r := range h.records {
		for _, part := range r.parts() {
			if part.Stat != nil {
				key := znode{part.Path, part.Stat.Czxid}
				all[key] = append(all[key], sighting{part.Stat, r})
			}
		}
	}
	for key, sightings := range all {
		slices.SortFunc(sightings, func(a, b sighting) int { return cmp.Compare(a.Mzxid, b.Mzxid) })
		for at, later := range sightings[1:] {
			if earlier := sightings[at]; cmp.Compare(earlier.Mzxid, later.Mzxid) != cmp.Compare(earlier.Version, later.Version) {
				v.violated("two responses show versions of "+key.path+" that fit no single history", earlier.by, later.by)
			}
		}
	}
}
