// container-and-ttl: judges the removals that the leader makes by itself. The explorers and the lock recipe create such znodes too.

package main

import (
	"fmt"
	"time"
)

const (
	roleRenewer = "renewer"
	renewedPath = "/renewed"
	renewedTTL  = 150 * time.Millisecond
	// Far more than the servers' znode.container.checkIntervalMs, because each election begins that anew.
	removalTimeout = 20 * time.Second
)

// hireRenewers adds clients that renew a TTL znode at about the moment at which it expires.
func hireRenewers(t *team) {
	t.znodes = append(t.znodes, renewedPath)
	t.hire(roleRenewer, 2, func(c *Client, _ int) {
		for own := renewedPath + "/" + c.name; c.ready(); c.idle(c.upTo(2 * renewedTTL)) {
			if c.call(&Record{Op: opSetData, Path: own, Value: c.newValue(), Version: anyVersion}).Err == errNoNode {
				c.call(&Record{Op: opCreate, Path: own, Value: c.newValue(), Mode: modeTTL, TTL: renewedTTL.Milliseconds()})
			}
		}
	})
}

// isDue is true if the leader may remove the znode at this time on its wall clock, in ms.
func (z *znode) isDue(now int64) bool {
	if len(z.children) > 0 {
		return false
	}
	return z.kind == modeContainer && z.creations > 0 || z.kind == modeTTL && now-z.stat.Mtime > z.ttl
}

func checkContainerAndTTL(h *History, v *Verdict) {
	model, times := h.replay(), map[int64]int64{}
	for _, txn := range h.log.txns {
		if txn.kind == txnDeleteContainer {
			v.Cases++
			removed := txn.effects[0].Path
			if node := model.znodes[removed]; node == nil || !node.isDue(txn.time) {
				v.violated(fmt.Sprintf("%v removes %s, which is in use or has not expired", txn, removed))
			}
		}
		model.step()
		times[txn.zxid] = txn.time
	}
	longAgo := times[model.zxid] - removalTimeout.Milliseconds()
	for at, node := range model.znodes {
		if node.isDue(longAgo) && times[node.stat.Pzxid] < longAgo {
			v.violated(fmt.Sprintf("%s has been due for removal for %v", at, removalTimeout))
		}
	}
}
