// The history: a file with one JSON record per line. The records of one client are in the order in which it saw them end.

package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// Op is a request type of wire.go, or one of these.
type Op string

const (
	opConnect Op = "connect"
	opEvent   Op = "event"
	// The response to a ping. Pings have no IDs, so it is a record of its own.
	opPong Op = "pong"
	opNote Op = "note"
)

// Record is a request with its response, a watch event, or a note.
type Record struct {
	Op      Op     `json:"op"`
	Client  string `json:"client,omitempty"`
	Session int64  `json:"session,omitempty"`
	// Identifies the connection among those of all clients. Later connections have higher numbers.
	Connection int64 `json:"connection,omitempty"`
	Server     int   `json:"server,omitempty"`
	Xid        int32 `json:"xid,omitempty"`

	Path string `json:"path,omitempty"`
	// The data of a write, which no other write has. Also a login, or the text of a note.
	Value   string `json:"value,omitempty"`
	Version int32  `json:"version,omitempty"`
	// The mode of a create or an addWatch, the permissions for everybody in a setACL, or the type of an event.
	Mode  int32     `json:"mode,omitempty"`
	Watch bool      `json:"watch,omitempty"`
	Parts []*Record `json:"parts,omitempty"`
	// The time to live of a create, in ms.
	TTL int64 `json:"ttl,omitempty"`
	// The watches that a setWatches restores.
	Watches *watchSet `json:"watches,omitempty"`

	// In ns since the beginning. Call is before the request was sent, and Return after the response was received, or 0.
	Call   int64 `json:"call,omitempty"`
	Return int64 `json:"return,omitempty"`

	Zxid int64 `json:"zxid,omitempty"`
	Err  int32 `json:"err,omitempty"`
	// The data that a read returns, or the path that a create returns.
	Data     string   `json:"data,omitempty"`
	Stat     *Stat    `json:"stat,omitempty"`
	Children []string `json:"children,omitempty"`
	// The session timeout that a connect has been granted.
	TimeoutMs int64 `json:"timeoutMs,omitempty"`
	// Only in the first record: the wall clock at the beginning, which the servers share.
	WallNs int64 `json:"wallNs,omitempty"`

	line int
}

// Stat is that of a znode.
type Stat struct {
	Czxid       int64 `json:"czxid"`
	Mzxid       int64 `json:"mzxid"`
	Pzxid       int64 `json:"pzxid"`
	Ctime       int64 `json:"ctime"`
	Mtime       int64 `json:"mtime"`
	Owner       int64 `json:"owner,omitempty"`
	DataLength  int32 `json:"dataLength,omitempty"`
	Version     int32 `json:"version,omitempty"`
	Cversion    int32 `json:"cversion,omitempty"`
	Aversion    int32 `json:"aversion,omitempty"`
	NumChildren int32 `json:"numChildren,omitempty"`
}

func (r *Record) succeeded() bool {
	return r.Return != 0 && r.Err == 0
}

// isDecided is false if there was no response, or an error that leaves open whether a write has taken effect.
func (r *Record) isDecided() bool {
	switch r.Err {
	case 0, errNoNode, errNoAuth, errBadVersion, errNoChildrenForEphemerals, errNodeExists, errNotEmpty, errNoWatcher:
		return r.Return != 0
	}
	return false
}

func (r *Record) isWrite() bool {
	return r.Op == opCreate || r.Op == opDelete || r.Op == opSetData || r.Op == opSetACL || r.Op == opMulti
}

func (r *Record) isRead() bool {
	return r.Op == opExists || r.Op == opGetData || r.Op == opGetChildren || r.Op == opMultiRead
}

func (r *Record) setsWatch() bool {
	return r.Watch || r.Op == opAddWatch || r.Op == opSetWatches
}

func (r *Record) role() string {
	role, _, _ := strings.Cut(r.Client, "-")
	return role
}

// showsState is true of a response whose zxid is the state of the server's tree.
func (r *Record) showsState() bool {
	return r.isDecided() && r.Xid > 0
}

// parts returns the parts of a multi, or else the request itself.
func (r *Record) parts() []*Record {
	if r.Parts != nil {
		return r.Parts
	}
	return []*Record{r}
}

func (r *Record) String() string {
	if r.Op == opNote {
		return fmt.Sprintf("line %d: %s, at %.4f s", r.line, r.Value, float64(r.Call)/1e9)
	}
	text := fmt.Sprintf("line %d: %s at server %d: %s %s %s, sent at %.4f s", r.line, r.Client, r.Server, r.Op, r.Path, r.Value, float64(r.Call)/1e9)
	if r.Return == 0 {
		return text + ", no response"
	}
	return fmt.Sprintf("%s, ended at %.4f s with zxid %#x and error %d", text, float64(r.Return)/1e9, r.Zxid, r.Err)
}

// History is a file's records, and the log of the servers that have answered them.
type History struct {
	file    string
	records []*Record
	log     *Log
}

// wallMs converts a time of the history to the wall clock, and sinceBeginning converts back.
func (h *History) wallMs(sinceBeginning int64) int64 {
	return (h.records[0].WallNs + sinceBeginning) / 1e6
}

func (h *History) sinceBeginning(wallMs int64) int64 {
	return wallMs*1e6 - h.records[0].WallNs
}

func readHistory(name string) (*History, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	log, err := readLog(filepath.Dir(name))
	if err != nil {
		return nil, err
	}
	history, decoder := &History{file: name, log: log}, json.NewDecoder(bufio.NewReader(file))
	for {
		record := &Record{line: len(history.records) + 1}
		if err := decoder.Decode(record); err == io.EOF {
			return history, nil
		} else if err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", name, record.line, err)
		}
		history.records = append(history.records, record)
	}
}

// of returns the records of the clients with this role.
func (h *History) of(role string) []*Record {
	var records []*Record
	for _, record := range h.records {
		if record.role() == role {
			records = append(records, record)
		}
	}
	return records
}

// groupBy keeps the order of the records within each group, and orders the groups by their first records.
func groupBy[K comparable](records []*Record, key func(*Record) K) [][]*Record {
	var groups [][]*Record
	places := map[K]int{}
	for _, record := range records {
		place, isKnown := places[key(record)]
		if !isKnown {
			place, groups = len(groups), append(groups, nil)
			places[key(record)] = place
		}
		groups[place] = append(groups[place], record)
	}
	return groups
}

func bySession(records []*Record) [][]*Record {
	return groupBy(records, func(r *Record) int64 { return r.Session })
}

func byConnection(records []*Record) [][]*Record {
	return groupBy(records, func(r *Record) int64 { return r.Connection })
}

func byPath(records []*Record) [][]*Record {
	return groupBy(records, func(r *Record) string { return r.Path })
}
