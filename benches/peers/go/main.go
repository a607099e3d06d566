// Command peers measures hashicorp/raft and dragonboat as `bench` measures raft-core: all nodes in one process,
// connected over TCP on loopback, with closed-loop writers at the leader and a state machine that only counts.
//
// `bench --peers` builds this program and runs it once for each measurement. The program prints one line when the
// measurement begins and one when it ends, so that `bench` can sample the machine's counters, and then the result
// as JSON.
//
// It also measures the puts and gets of the servers `kv` and etcd with Go's ordinary clients. Those nodes are separate processes.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"time"
)

// options describe one measurement.
type options struct {
	nodes     int
	writers   int
	payload   int
	durable   bool
	directory string
	time      time.Duration
	// program is the server of the peers kv and etcd.
	program string
	// gets replaces the puts to a server by linearizable reads.
	gets bool
	// http2 makes the clients of kv share a connection.
	http2 bool
	// groups is zero for the writes to a single group.
	groups          uint64
	electionTimeout time.Duration
}

// A writeFunc proposes a command at the leader and waits until it is applied there.
type writeFunc func(command []byte) error

// peers start a cluster and wait for its leader. The nodes run until the process exits.
var peers = map[string]func(options) (writeFunc, error){
	"hashicorp-raft": startHashicorp,
	"dragonboat":     startDragonboat,
	"kv":             startKV,
	"etcd":           startEtcd,
}

const (
	electionDeadline = time.Minute
	writeDeadline    = 10 * time.Second
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	var o options
	peer := flag.String("peer", "", "a library, hashicorp-raft or dragonboat, or a server, kv or etcd")
	flag.StringVar(&o.program, "program", "", "the program of a server")
	flag.BoolVar(&o.gets, "gets", false, "measure the linearizable reads of a server, and not its puts")
	flag.BoolVar(&o.http2, "http2", false, "share an HTTP/2 connection to kv, which needs its feature grpc")
	flag.IntVar(&o.nodes, "nodes", 3, "the number of nodes")
	flag.IntVar(&o.writers, "writers", 1, "the number of closed-loop writers")
	flag.IntVar(&o.payload, "payload", 256, "the size of a write, in bytes")
	flag.BoolVar(&o.durable, "durable", false, "keep the logs on disk, with fsync")
	flag.StringVar(&o.directory, "directory", "", "an empty directory for the nodes' data, which the caller removes")
	flag.Uint64Var(&o.groups, "groups", 0, "measure this many groups of dragonboat, as bench groups does")
	flag.DurationVar(&o.electionTimeout, "election-timeout", time.Second, "the election timeout of a server, or with -groups")
	millis := flag.Int("millis", 1000, "how long to measure, after a warm-up half as long")
	flag.Parse()
	o.time = time.Duration(*millis) * time.Millisecond

	start, known := peers[*peer]
	switch {
	case !known:
		return fmt.Errorf("unknown -peer %q: use hashicorp-raft, dragonboat, kv or etcd", *peer)
	case o.directory == "":
		return errors.New("-directory is missing: name an empty directory")
	case o.nodes < 1 || o.writers < 1 || o.payload < 0 || o.time <= 0:
		return errors.New("-nodes, -writers and -millis must be positive, and -payload must not be negative")
	case o.gets && *peer != "kv" && *peer != "etcd":
		return errors.New("only kv and etcd have -gets")
	case o.http2 && *peer != "kv":
		return errors.New("only kv has -http2")
	case o.groups > 0 && *peer != "dragonboat":
		return errors.New("only dragonboat has -groups")
	case o.groups > 0:
		result, err := measureGroups(o)
		if err != nil {
			return fmt.Errorf("%s: %w", *peer, err)
		}
		return json.NewEncoder(os.Stdout).Encode(result)
	}

	defer stopServers()
	write, err := start(o)
	if err != nil {
		return fmt.Errorf("cannot start %s: %w", *peer, err)
	}
	result, err := measure(write, o)
	if err != nil {
		return fmt.Errorf("%s: %w", *peer, err)
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}

// freeAddresses returns distinct loopback addresses that nothing listens on.
func freeAddresses(count int) ([]string, error) {
	addresses := make([]string, count)
	for i := range addresses {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer listener.Close() // Held until all are chosen, so that no port comes twice.
		addresses[i] = listener.Addr().String()
	}
	return addresses, nil
}

// awaitLeader returns the first of the nodes to become the leader.
func awaitLeader[Node any](nodes []Node, leads func(Node) bool) (leader Node, err error) {
	for began := time.Now(); time.Since(began) < electionDeadline; time.Sleep(5 * time.Millisecond) {
		for _, node := range nodes {
			if leads(node) {
				return node, nil
			}
		}
	}
	return leader, fmt.Errorf("no leader within %v", electionDeadline)
}
