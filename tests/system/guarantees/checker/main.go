// Records what clients of a ZooKeeper ensemble see, and checks that history against docs/application-guide/guarantees.md.
//
//	checker record [OPTION...] HISTORY HOST:PORT...
//	checker check HISTORY
//	checker promises
//
// `record` runs the clients until its standard input ends. It prints the number of acknowledged writes when the clients have
// started, and after each line of input. A line that is not empty becomes a note in the history. After SIGTERM it exits at once,
// with the history so far.
//
// `check` prints a Report as JSON. It also reads the servers' logs, from server-N/data beside the history. `promises` prints the
// names of the promises.
//
// log.go, model.go, replay.go and events.go replay the logs through a model of the tree, and compare all responses and events with
// it. Each file with a `hire` function has some clients, and the checks of what those have seen.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "checker:", err)
		os.Exit(1)
	}
}

func run(words []string) error {
	switch {
	case len(words) > 0 && words[0] == "record":
		name, given, err := parseOptions(words[1:])
		if err != nil {
			return err
		}
		return record(name, given)
	case len(words) == 2 && words[0] == "check":
		history, err := readHistory(words[1])
		if err != nil {
			return err
		}
		return json.NewEncoder(os.Stdout).Encode(checkAll(history))
	case len(words) == 1 && words[0] == "promises":
		for _, promise := range promises {
			fmt.Println(promise.name)
		}
		return nil
	}
	return errors.New("expected one of the commands record, check and promises")
}

// parseOptions returns the name of the history, and the other arguments of `record`.
func parseOptions(words []string) (string, options, error) {
	var given options
	flags := flag.NewFlagSet("record", flag.ExitOnError)
	flags.Int64Var(&given.seed, "seed", 1, "of the clients' choices")
	flags.BoolVar(&given.restartsXids, "restart-xids", false, "some clients number their requests from 1 on each connection, as kazoo does")
	flags.DurationVar(&given.patience, "patience", 3*time.Minute, "for each request that prepares the tree, or reads it at the end")
	flags.Func("secure-server", "HOST:PORT for TLS, once for each server", func(address string) error {
		given.secureServers = append(given.secureServers, address)
		return nil
	})
	flags.Func("certificate", "a PEM file with a client's key, its certificate and the CA's", func(name string) error {
		pem, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		certificate, err := tls.X509KeyPair(pem, pem)
		given.tls = &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool(), ServerName: "localhost"}
		given.tls.RootCAs.AppendCertsFromPEM(pem)
		return err
	})
	if err := flags.Parse(words); err != nil || flags.NArg() < 2 {
		return "", given, errors.New("expected a file and the servers' addresses")
	}
	given.servers = flags.Args()[1:]
	return flags.Arg(0), given, nil
}
