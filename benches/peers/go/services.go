package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"

	etcd "go.etcd.io/etcd/client/v3"
)

// A member has the addresses of one server.
type member struct {
	id           int
	peer, client string
}

// An argumentsFunc returns the command line of one server.
type argumentsFunc func(o options, own member, all []member) ([]string, error)

const keyCount = 1000

var (
	keysWritten  atomic.Uint64
	leaderMetric = regexp.MustCompile(`(?m)^(raft|etcd_server)_is_leader(\{.*\})? 1$`)
)

// startKV calls the service `kv` through net/http.
func startKV(o options) (writeFunc, error) {
	leader, err := kvLeader(o)
	if err != nil {
		return nil, err
	}

	client := kvClient(o)
	put := func(value []byte) error {
		_, err := client.call(context.Background(), http.MethodPut, leader+"/kv/"+nextKey(), value)
		return err
	}
	get := func([]byte) error {
		_, err := client.call(context.Background(), http.MethodGet, leader+"/kv/"+nextKey(), nil)
		return err
	}
	return prepare(o, put, get)
}

// kvLeader returns the URL of the leader. It starts a cluster, unless the options name one.
func kvLeader(o options) (leader string, err error) {
	urls := o.urls
	if urls == nil {
		if urls, err = startServers(o, kvArguments); err != nil {
			return "", err
		}
	}
	return awaitLeadingServer(o, urls, "/raft/metrics")
}

// startEtcd calls etcd through its own client library, whose writers share one connection.
func startEtcd(o options) (writeFunc, error) {
	urls, err := startServers(o, etcdArguments)
	if err != nil {
		return nil, err
	}
	leader, err := awaitLeadingServer(o, urls, "/metrics")
	if err != nil {
		return nil, err
	}

	client, err := etcd.NewFromURL(leader)
	if err != nil {
		return nil, err
	}

	put := func(value []byte) error {
		deadline, cancel := context.WithTimeout(context.Background(), writeDeadline)
		defer cancel()
		_, err := client.Put(deadline, nextKey(), string(value))
		return err
	}
	get := func([]byte) error {
		deadline, cancel := context.WithTimeout(context.Background(), writeDeadline)
		defer cancel()
		_, err := client.Get(deadline, nextKey())
		return err
	}
	return prepare(o, put, get)
}

// prepare returns the call to measure. Its puts open the connection that the writers share, and create the keys to read.
func prepare(o options, put, get writeFunc) (writeFunc, error) {
	value := make([]byte, o.payload)
	if !o.gets {
		return put, put(value)
	}

	for range keyCount {
		if err := put(value); err != nil {
			return nil, err
		}
	}
	return get, nil
}

func kvArguments(o options, own member, all []member) ([]string, error) {
	var text bytes.Buffer
	fmt.Fprintf(&text, "cluster = 'bench'\nid = %d\nhttp = '%s'\n", own.id, own.client)
	for _, other := range all {
		fmt.Fprintf(&text, "peers.%d = { raft = '%s', http = '%s' }\n", other.id, other.peer, other.client)
	}
	fmt.Fprintf(&text, "[raft]\ntransport = 'tcp'\nlisten = '%s'\ndirectory = '%d'\n", own.peer, own.id)
	fmt.Fprintf(&text, "tuning.election_timeout = '%dms'\n", o.electionTimeout.Milliseconds())
	fmt.Fprintf(&text, "tuning.disk_stall_timeout = '%dms'\n", 10*o.electionTimeout.Milliseconds())

	file := filepath.Join(o.directory, fmt.Sprintf("%d.toml", own.id))
	return []string{"serve", "--config", file}, os.WriteFile(file, text.Bytes(), 0o600)
}

func etcdArguments(o options, own member, all []member) ([]string, error) {
	var cluster []string
	for _, other := range all {
		cluster = append(cluster, fmt.Sprintf("%d=http://%s", other.id, other.peer))
	}

	name := strconv.Itoa(own.id)
	return []string{
		"--name", name,
		"--data-dir", filepath.Join(o.directory, name),
		"--listen-peer-urls", "http://" + own.peer,
		"--initial-advertise-peer-urls", "http://" + own.peer,
		"--listen-client-urls", "http://" + own.client,
		"--advertise-client-urls", "http://" + own.client,
		"--initial-cluster", strings.Join(cluster, ","),
		"--election-timeout", strconv.FormatInt(o.electionTimeout.Milliseconds(), 10),
	}, nil
}

// startServers runs a process for each node, until stopChildren, and returns their URLs for clients.
func startServers(o options, arguments argumentsFunc) (urls []string, err error) {
	addresses, err := freeAddresses(2 * o.nodes)
	if err != nil {
		return nil, err
	}
	members := make([]member, o.nodes)
	for i := range members {
		members[i] = member{id: i + 1, peer: addresses[2*i], client: addresses[2*i+1]}
	}

	for _, own := range members {
		line, err := arguments(o, own, members)
		if err != nil {
			return nil, err
		}

		server := exec.Command(o.program, line...)
		// Variables that configure the user's own cluster must not reach this one.
		server.Env = []string{"LD_LIBRARY_PATH=" + os.Getenv("LD_LIBRARY_PATH")}
		if err := startChild(server); err != nil {
			return nil, fmt.Errorf("%w: name the server with -program", err)
		}
		urls = append(urls, "http://"+own.client)
	}
	return urls, nil
}

// awaitLeadingServer returns the first of the URLs whose metrics show a leader.
func awaitLeadingServer(o options, urls []string, metricsPath string) (string, error) {
	client := probeClient(o)
	return awaitLeader(urls, func(url string) bool {
		metrics, err := client.call(context.Background(), http.MethodGet, url+metricsPath, nil)
		return err == nil && leaderMetric.Match(metrics)
	})
}

func nextKey() string {
	return fmt.Sprintf("k%08d", keysWritten.Add(1)%keyCount)
}
