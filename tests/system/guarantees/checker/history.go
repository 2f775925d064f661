// The history: a file with one JSON record per line. The records of one client are in the order in which it saw them end.

package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
)

// Op is a request type of wire.go, or one of these.
type Op string

const (
	opConnect Op = "connect"
	opEvent   Op = "event"
	opNote    Op = "note"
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

	// In ns since the beginning. Call is before the request was sent, and Return after the response was received, or 0.
	Call   int64 `json:"call,omitempty"`
	Return int64 `json:"return,omitempty"`

	Zxid int64 `json:"zxid,omitempty"`
	Err  int32 `json:"err,omitempty"`
	// The data that a read returns, or the path that a create returns.
	Data     string   `json:"data,omitempty"`
	Stat     *Stat    `json:"stat,omitempty"`
	Children []string `json:"children,omitempty"`

	// The watches that a setWatches restores.
	watches *watchSet
	line    int
}

// Stat has the fields of a znode's Stat that the checks need.
type Stat struct {
	Czxid       int64 `json:"czxid"`
	Mzxid       int64 `json:"mzxid"`
	Pzxid       int64 `json:"pzxid"`
	Version     int32 `json:"version,omitempty"`
	Aversion    int32 `json:"aversion,omitempty"`
	NumChildren int32 `json:"numChildren,omitempty"`
}

func (r *Record) succeeded() bool {
	return r.Return != 0 && r.Err == 0
}

// isDecided is false if there was no response, or an error that leaves open whether a write has taken effect.
func (r *Record) isDecided() bool {
	switch r.Err {
	case 0, errNoNode, errNoAuth, errBadVersion, errNodeExists:
		return r.Return != 0
	}
	return false
}

func (r *Record) isWrite() bool {
	return r.Op == opCreate || r.Op == opDelete || r.Op == opSetData || r.Op == opSetACL || r.Op == opMulti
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

// History is a file's records.
type History struct {
	file    string
	records []*Record
}

func readHistory(name string) (*History, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	history, decoder := &History{file: name}, json.NewDecoder(bufio.NewReader(file))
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
		if name, _, _ := strings.Cut(record.Client, "-"); name == role {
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
