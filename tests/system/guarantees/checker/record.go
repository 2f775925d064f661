// Runs all clients, and writes their history.

package main

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// The roles that prepare the tree, and that read it at the end.
const roleSetUp, roleAuditor = "setup", "auditor"

// options are those of the command `record`.
type options struct {
	seed         int64
	restartsXids bool
	servers      []string
	// How long a request is repeated that prepares the tree, or reads it at the end.
	patience time.Duration
	// The TLS ports of the same servers, and a client's certificate for them. Both may be nil.
	secureServers []string
	tls           *tls.Config
}

// recorder is what all clients share.
type recorder struct {
	options
	began       time.Time
	isStopped   atomic.Bool
	connections atomic.Int64
	acks        atomic.Int64

	mutex   sync.Mutex
	encoder *json.Encoder
	err     error
}

func (r *recorder) now() int64 {
	return int64(time.Since(r.began))
}

func (r *recorder) add(record *Record) {
	if record.isWrite() && record.succeeded() {
		r.acks.Add(1)
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.err == nil {
		r.err = r.encoder.Encode(record)
	}
}

// team makes and runs clients.
type team struct {
	*recorder
	random *rand.Rand
	// The znodes that must exist before the clients start, parents first.
	znodes []string
	// What the auditor reads at each server.
	audited []string
	clients []func()
}

// newClient returns a client of the given role. Those with odd numbers leave a slow server soon.
func (t *team) newClient(role string, number int) *Client {
	client := &Client{
		recorder: t.recorder, name: fmt.Sprintf("%s-%d", role, number), random: rand.New(rand.NewSource(t.random.Int63())),
		sessionTimeout: longTimeout, responseTimeout: longWait, restartsXids: t.restartsXids && t.random.Intn(2) == 0,
	}
	if number%2 == 1 {
		client.responseTimeout = shortWait
	}
	return client
}

// hire adds clients with the numbers from 0 to count-1.
func (t *team) hire(role string, count int, work func(c *Client, number int)) {
	for number := 0; number < count; number++ {
		client, number := t.newClient(role, number), number
		t.clients = append(t.clients, func() {
			work(client, number)
			client.disconnect()
		})
	}
}

// hireAtEachServer adds clients that never move, and wait for as long as a fault lasts.
func (t *team) hireAtEachServer(role string, work func(c *Client)) {
	t.hire(role, len(t.servers), func(c *Client, number int) {
		c.home, c.responseTimeout = number+1, longWait
		work(c)
	})
}

// insist repeats a request until it has a result.
func (c *Client) insist(request Record) (*Record, error) {
	for began := time.Now(); time.Since(began) < c.patience; {
		if c.conn == nil {
			c.connect()
		} else if attempt := request; c.call(&attempt).isDecided() {
			return &attempt, nil
		}
	}
	return nil, fmt.Errorf("%s gets no result for %s %s within %v", c.name, request.Op, request.Path, c.patience)
}

func (t *team) setUp() error {
	client := t.newClient(roleSetUp, 0)
	defer client.disconnect()
	for _, path := range t.znodes {
		if _, err := client.insist(Record{Op: opCreate, Path: path}); err != nil {
			return err
		}
	}
	return nil
}

// audit reads what each server has in the end.
func (t *team) audit() error {
	client := t.newClient(roleAuditor, 0)
	for server := range t.servers {
		client.disconnect()
		client.home = server + 1
		// Unlike sync, a write brings an Apache server up to date in any case.
		requests := []Record{{Op: opSetData, Path: journalsPath, Version: anyVersion}}
		for _, path := range t.audited {
			requests = append(requests, Record{Op: opGetChildren, Path: path})
		}
		for _, request := range requests {
			if _, err := client.insist(request); err != nil {
				return err
			}
		}
	}
	defer client.disconnect()
	return awaitFreeLocks(client)
}

func record(name string, given options) (err error) {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	output := bufio.NewWriterSize(file, 1<<20)
	t := &team{
		recorder: &recorder{options: given, began: time.Now(), encoder: json.NewEncoder(output)},
		random:   rand.New(rand.NewSource(given.seed)),
	}
	finish := func() error {
		// For good, because clients may still be running.
		t.mutex.Lock()
		return errors.Join(t.err, output.Flush(), file.Close())
	}
	defer func() { err = errors.Join(err, finish()) }()
	go func() {
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
		fmt.Fprintln(os.Stderr, "checker:", errors.Join(fmt.Errorf("%v", <-signals), finish()))
		os.Exit(1)
	}()
	t.add(&Record{Op: opNote, Value: "the history begins", WallNs: t.began.UnixNano()})
	for _, hire := range []func(*team){
		hireRegisters, hireJournals, hireMultis, hireRoamers, hireWatchers, hireLockers, hireRights, hireLockOuts,
		hireExplorers, hireRenewers, hireContenders, hireSessions,
	} {
		hire(t)
	}
	if err := t.setUp(); err != nil {
		return err
	}
	var running sync.WaitGroup
	for _, client := range t.clients {
		running.Add(1)
		go func(work func()) {
			defer running.Done()
			work()
		}(client)
	}
	fmt.Println(t.acks.Load())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if lines.Text() != "" {
			t.add(&Record{Op: opNote, Value: lines.Text(), Call: t.now()})
		}
		fmt.Println(t.acks.Load())
	}
	t.isStopped.Store(true)
	running.Wait()
	return t.audit()
}
