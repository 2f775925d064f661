package main

import (
	"testing"
	"time"
)

func TestAServerIsInTouchOnlyWhileItsWritesGoOn(t *testing.T) {
	const ms = int64(time.Millisecond)
	ping := &Record{Op: opPing, Server: 1, Call: 1000 * ms}
	for _, example := range []struct {
		name      string
		server    int
		writesAt  []int64
		isInTouch bool
	}{
		{"steady writes", 1, []int64{1800, 1200, 1500}, true},
		{"cut off at the ping", 1, []int64{900, 1800}, false},
		{"cut off after the ping", 1, []int64{1100, 1800}, false},
		{"no write after the delay", 1, []int64{1200, 1500}, false},
		{"writes at another server", 2, []int64{1200, 1500, 1800}, false},
	} {
		var writes []*Record
		for _, at := range example.writesAt {
			writes = append(writes, &Record{Op: opSetData, Server: example.server, Call: at * ms, Return: (at + 10) * ms})
		}
		if got := stayedInTouch(writes, ping, 750*ms) != nil; got != example.isInTouch {
			t.Errorf("%s: in touch is %v", example.name, got)
		}
	}
}
