// The driver for go-zookeeper, with its Lock. ../README.md has the line protocol.
package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

var codes = map[error]int{zk.ErrBadArguments: -8, zk.ErrConnectionClosed: -4, zk.ErrNoServer: -4, zk.ErrNodeExists: -110}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func dial(network, address string, timeout time.Duration) (net.Conn, error) {
	if len(os.Args) < 4 {
		return net.DialTimeout(network, address, timeout)
	}
	pem := os.Args[3] + "/client.pem"
	config := &tls.Config{ServerName: "localhost", RootCAs: x509.NewCertPool()}
	config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(pem, pem))}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(os.Args[3] + "/ca.pem")))
	return tls.DialWithDialer(&net.Dialer{Timeout: timeout}, network, address, config)
}

func report(event zk.Event) {
	if event.Type != zk.EventSession {
		fmt.Println("fired", event.Path)
	} else if event.State == zk.StateDisconnected {
		fmt.Println("disconnected")
	}
}

func pipeline(count int, call func() error) (err error) {
	results := make(chan error, count)
	for i := 0; i < count; i++ {
		go func() { results <- call() }()
	}
	for i := 0; i < count && err == nil; i++ {
		err = <-results
	}
	return err
}

func execute(conn *zk.Conn, command, path string, data []byte, count int) (size int, err error) {
	acl := zk.WorldACL(zk.PermAll)
	switch command {
	case "create":
		_, err = conn.Create(path, data, 0, acl)
	case "ephemeral":
		_, err = conn.Create(path, data, zk.FlagEphemeral, acl)
	case "multi":
		_, err = conn.Multi(&zk.CreateRequest{Path: path, Data: data, Acl: acl})
	case "set":
		_, err = conn.Set(path, data, -1)
	case "get":
		data, _, _, err = conn.GetW(path)
	case "exists":
		_, _, _, err = conn.ExistsW(path)
	case "reads":
		err = pipeline(count, func() error { _, _, err := conn.Get(path); return err })
	case "writes":
		err = pipeline(count, func() error { _, err := conn.Set(path, data, -1); return err })
	case "lock":
		go func() { fmt.Println("acquired", must(path, zk.NewLock(conn, path, acl).Lock())) }()
	default:
		err = fmt.Errorf("unknown command %s", command)
	}
	return len(data), err
}

func main() {
	timeout := must(time.ParseDuration(os.Args[2] + "ms"))
	conn, events, err := zk.Connect(strings.Split(os.Args[1], ","), timeout, zk.WithDialer(dial), zk.WithEventCallback(report))
	for event := range must(events, err) {
		if event.State == zk.StateHasSession {
			break
		}
	}
	fmt.Println("ok")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var command, path string
		var size, count int
		must(fmt.Sscan(input.Text()+" 0 0", &command, &path, &size, &count))
		if size, err := execute(conn, command, path, make([]byte, size), count); err == nil {
			fmt.Println("ok", size)
		} else if code, isKnown := codes[err]; isKnown {
			fmt.Println("error", code)
		} else {
			fmt.Println("error", err)
		}
	}
}
