// Command peers measures hashicorp/raft and dragonboat as `bench` measures raft-core: all nodes in one process or
// each in its own, connected over TCP on loopback, with closed-loop writers at the leader and a state machine that only counts.
//
// `bench --peers` builds this program and runs it once for each measurement. The program prints one line when the
// measurement begins and one when it ends, so that `bench` can sample the machine's counters, and then the result
// as JSON.
//
// It also measures the puts and gets of the servers `kv` and etcd with Go's ordinary clients. Those nodes are separate processes.
// For `bench overload --go-clients`, it loads a cluster of `kv` that `bench` has started.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"strings"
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
	// processes gives each node of a library its own process. The writers are in that of the first node.
	processes bool
	// addresses are those of all nodes of a library.
	addresses []string
	// firstNode is the position of the first node in this process.
	firstNode int
	// program is the server of the peers kv and etcd.
	program string
	// gets replaces the puts to a server by linearizable reads.
	gets bool
	// http2 makes the clients of kv share a connection.
	http2 bool
	// pool is the most connections to kv, or zero for no limit.
	pool int
	// urls name the members of a running cluster of kv, which is used instead of a new one.
	urls []string
	// token is the bearer token for that cluster.
	token string
	// steps replace the closed-loop writers by puts at fixed rates.
	steps []step
	// groups is zero for the writes to a single group.
	groups          uint64
	electionTimeout time.Duration
}

// A writeFunc proposes a command at the leader and waits until it is applied there.
type writeFunc func(command []byte) error

// A libraryFunc starts the nodes of this process, which run until it exits. Its result waits until one of them leads.
type libraryFunc func(options) (awaitFunc, error)
type awaitFunc func() (writeFunc, error)

var libraries = map[string]libraryFunc{
	"hashicorp-raft": startHashicorp,
	"dragonboat":     startDragonboat,
}

// services start a cluster of servers, and wait for its leader.
var services = map[string]func(options) (writeFunc, error){
	"kv":   startKV,
	"etcd": startEtcd,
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
	peer, o := parseFlags()
	if err := check(peer, o); err != nil {
		return err
	}
	if o.firstNode > 0 {
		return runFollower(libraries[peer], o)
	}

	defer stopChildren()
	result, err := measurePeer(peer, o)
	if err != nil {
		return fmt.Errorf("%s: %w", peer, err)
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}

func parseFlags() (peer string, o options) {
	list := func(into *[]string) func(string) error {
		return func(text string) error {
			*into = strings.Split(text, ",")
			return nil
		}
	}

	flag.StringVar(&peer, "peer", "", "a library, hashicorp-raft or dragonboat, or a server, kv or etcd")
	flag.StringVar(&o.program, "program", "", "the program of a server")
	flag.BoolVar(&o.gets, "gets", false, "measure the linearizable reads of a server, and not its puts")
	flag.BoolVar(&o.http2, "http2", false, "share an HTTP/2 connection to kv, which needs its feature grpc")
	flag.IntVar(&o.pool, "pool", 0, "the most connections to kv, or 0 for no limit")
	flag.Func("urls", "the members of the cluster of kv that bench overload has started", list(&o.urls))
	flag.StringVar(&o.token, "token", "", "the bearer token for -urls")
	flag.Func("step", "RATE:SECONDS of puts to -urls at a fixed rate; repeat it for each step", o.addStep)
	flag.IntVar(&o.nodes, "nodes", 3, "the number of nodes")
	flag.BoolVar(&o.processes, "processes", false, "run each node of a library in a process of its own")
	flag.IntVar(&o.firstNode, "node", 0, "be the follower at this position, for the process that has started this one")
	flag.Func("addresses", "the addresses of all nodes, for -node", list(&o.addresses))
	flag.IntVar(&o.writers, "writers", 1, "the number of closed-loop writers")
	flag.IntVar(&o.payload, "payload", 256, "the size of a write, in bytes")
	flag.BoolVar(&o.durable, "durable", false, "keep the logs on disk, with fsync")
	flag.StringVar(&o.directory, "directory", "", "an empty directory for the nodes' data, which the caller removes")
	flag.Uint64Var(&o.groups, "groups", 0, "measure this many groups of dragonboat, as bench groups does")
	flag.DurationVar(&o.electionTimeout, "election-timeout", time.Second, "the election timeout of a server, or with -groups")
	millis := flag.Int("millis", 1000, "how long to measure, after a warm-up half as long")
	flag.Parse()

	o.time = time.Duration(*millis) * time.Millisecond
	return peer, o
}

func check(peer string, o options) error {
	isLibrary, isService := libraries[peer] != nil, services[peer] != nil
	switch {
	case !isLibrary && !isService:
		return fmt.Errorf("unknown -peer %q: use hashicorp-raft, dragonboat, kv or etcd", peer)
	case o.directory == "" && o.urls == nil:
		return errors.New("-directory is missing: name an empty directory")
	case o.nodes < 1 || o.writers < 1 || o.payload < 0 || o.time <= 0:
		return errors.New("-nodes, -writers and -millis must be positive, and -payload must not be negative")
	case o.gets && !isService:
		return errors.New("only kv and etcd have -gets")
	case (o.http2 || o.pool != 0 || o.urls != nil) && peer != "kv":
		return errors.New("only kv has -http2, -pool and -urls")
	case o.steps != nil && (o.urls == nil || o.gets):
		return errors.New("-step needs -urls, and has no -gets")
	case o.groups > 0 && peer != "dragonboat":
		return errors.New("only dragonboat has -groups")
	case o.processes && (!isLibrary || o.groups > 0):
		return errors.New("only a single group of a library has -processes")
	case o.firstNode != 0 && (!o.processes || o.firstNode < 0 || o.firstNode >= len(o.addresses)):
		return errors.New("-node needs -processes, and must be a position in -addresses")
	}
	return nil
}

// measurePeer returns the figures to print.
func measurePeer(peer string, o options) (result any, err error) {
	if o.steps != nil {
		return offerSteps(o)
	}
	if o.groups > 0 {
		return measureGroups(o)
	}

	var write writeFunc
	if start, isService := services[peer]; isService {
		write, err = start(o)
	} else {
		write, err = startLibrary(libraries[peer], o)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot start: %w", err)
	}
	return measure(write, o)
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
