// lock-out and revoked-certificate. Each server has a client with an application's password, and one with a certificate. Early in
// the round, check_parts/lock_outs.py locks out both, and writes a note after each command. They keep trying through all faults.

package main

import (
	"slices"
	"time"
)

const (
	roleApplication, roleCertified    = "application", "certified"
	applicationPath, applicationLogin = "/orders", "orders:secret"
	certifiedPath                     = "/certified"
	removedNote, revokedNote          = "the application is removed", "the certificate is revoked"
	removalBeginsNote                 = "the removal of the application begins"
)

// mayBeClosedByRemoval is true if a session has ended at a time when `zkd app remove` closes it on purpose.
func mayBeClosedByRemoval(h *History, s *session) bool {
	removal := h.note(removalBeginsNote)
	return removal != nil && s.records[0].role() == roleApplication && s.expiredAt >= removal.Call
}

func hireLockOuts(t *team) {
	t.hireAtEachServer(roleApplication, func(c *Client) {
		c.onConnect = func(bool) { c.send(&Record{Op: opAuth, Value: applicationLogin}) }
		keepTrying(c, applicationPath)
	})
	if t.tls != nil {
		t.znodes = append(t.znodes, certifiedPath)
		t.hireAtEachServer(roleCertified, func(c *Client) {
			c.usesTLS = true
			keepTrying(c, certifiedPath)
		})
	}
}

func keepTrying(c *Client, path string) {
	for ; !c.isStopped.Load(); time.Sleep(c.upTo(300 * time.Millisecond)) {
		if call := c.now(); c.conn == nil {
			if c.connect(); c.conn == nil {
				c.add(&Record{Op: opConnect, Client: c.name, Server: c.server, Path: path, Call: call})
			}
		}
		c.send(&Record{Op: opExists, Path: path})
		c.call(&Record{Op: opSetData, Path: path, Value: c.newValue(), Version: anyVersion})
	}
}

func checkLockOut(h *History, v *Verdict) {
	checkRefusedAfter(h, v, roleApplication, removedNote)
}

func checkRevokedCertificate(h *History, v *Verdict) {
	checkRefusedAfter(h, v, roleCertified, revokedNote)
}

func checkRefusedAfter(h *History, v *Verdict, role, note string) {
	refusal := h.note(note)
	records := h.of(role)
	// A refusal means nothing unless the client had access before.
	if refusal == nil || !slices.ContainsFunc(records, func(r *Record) bool { return r.isWrite() && r.succeeded() }) {
		return
	}
	for _, r := range records {
		if r.Path != "" && r.Call > refusal.Call {
			v.Cases++
			if r.succeeded() {
				v.violated("a request has succeeded although "+note, refusal, r)
			}
		}
	}
}
