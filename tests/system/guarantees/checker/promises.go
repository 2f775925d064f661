// The promises of docs/application-guide/guarantees.md, each with its check.

package main

import (
	"fmt"
	"slices"
	"strings"
)

// A verdict shows this many violations, but only one of each kind.
const examplesMax = 3

const apacheToo, zkdOnly = false, true

var promises = []struct {
	name      string
	isZkdOnly bool
	// What the check counts: the situations in which the promise could have been broken.
	unit  string
	check func(*History, *Verdict)
}{
	{"linearizable-writes", apacheToo, "writes", checkLinearizableWrites},
	{"durable-writes", apacheToo, "acknowledged creates, on each server", checkDurableWrites},
	{"at-most-once", apacheToo, "creates", checkAtMostOnce},
	{"session-order", apacheToo, "pipelined requests", checkSessionOrder},
	{"no-late-writes", zkdOnly, "abandoned writes", checkNoLateWrites},
	{"consistent-reads", apacheToo, "reads", checkConsistentReads},
	{"monotonic-reads", apacheToo, "reconnections", checkMonotonicReads},
	{"linearizable-sync", zkdOnly, "reads after sync", checkLinearizableSync},
	{"atomic-multi", apacheToo, "multiReads", checkAtomicMulti},
	{"watch-before-data", apacheToo, "changes of watched znodes", checkWatchBeforeData},
	{"watch-once", apacheToo, "events", checkWatchOnce},
	{"persistent-watch", apacheToo, "changes while connected", checkPersistentWatch},
	{"exact-events", apacheToo, "events", checkExactEvents},
	// The page does not promise this, because the replay has limits. The checked runs stay within them.
	{"watch-catch-up", zkdOnly, "changes across a reconnection", checkWatchCatchUp},
	{"exclusive-lock", apacheToo, "writes of lock holders", checkExclusiveLock},
	{"live-session", apacheToo, "sessions that outlasted their timeout", checkLiveSession},
	{"session-lease", zkdOnly, "expired sessions that were used again", checkSessionLease},
	{"lock-release", apacheToo, "abandoned locks", checkLockRelease},
	{"released-lock", apacheToo, "releases by real libraries during a fault", checkReleasedLock},
	{"lost-lock", zkdOnly, "locks that real libraries have lost", checkLostLock},
	{"container-and-ttl", zkdOnly, "removals", checkContainerAndTTL},
	{"revoked-reads", apacheToo, "refused reads and hidden changes", checkRevokedReads},
	{"revoked-writes", zkdOnly, "refused writes", checkRevokedWrites},
	{"lock-out", zkdOnly, "attempts after the removal", checkLockOut},
	{"revoked-certificate", zkdOnly, "attempts after the revocation", checkRevokedCertificate},
}

// Verdict is the result of checking one promise.
type Verdict struct {
	Name      string `json:"name"`
	IsZkdOnly bool   `json:"is_zkd_only"`
	Unit      string `json:"unit"`
	Cases     int    `json:"cases"`
	// The number of searches for a linearization that have timed out.
	Undecided  int `json:"undecided"`
	Violations int `json:"violations"`
	// How many of the violations a known bug of Apache would explain.
	LikeApache int      `json:"like_apache"`
	Examples   []string `json:"examples"`
}

// violated counts a violation. The records are its evidence.
func (v *Verdict) violated(reason string, records ...*Record) {
	v.Violations++
	// Reasons of one kind begin alike, and then name their own znodes and txns.
	kind := reason[:min(len(reason), 30)]
	isKnownKind := slices.ContainsFunc(v.Examples, func(example string) bool { return strings.HasPrefix(example, kind) })
	if len(v.Examples) < examplesMax && !isKnownKind {
		for _, record := range records {
			reason += fmt.Sprintf("\n  %v", record)
		}
		v.Examples = append(v.Examples, reason)
	}
}

// Report is the result of checking a history.
type Report struct {
	// The number of reads, writes and other requests of sessions that have got a result.
	Operations int        `json:"operations"`
	Verdicts   []*Verdict `json:"verdicts"`
}

func checkAll(history *History) (report Report) {
	for _, record := range history.records {
		if record.showsState() {
			report.Operations++
		}
	}
	for _, promise := range promises {
		verdict := &Verdict{Name: promise.name, IsZkdOnly: promise.isZkdOnly, Unit: promise.unit, Examples: []string{}}
		promise.check(history, verdict)
		report.Verdicts = append(report.Verdicts, verdict)
	}
	return report
}
