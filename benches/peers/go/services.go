package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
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
	servers      []*exec.Cmd
	keysWritten  atomic.Uint64
	leaderMetric = regexp.MustCompile(`(?m)^(raft|etcd_server)_is_leader(\{.*\})? 1$`)
)

// startKV calls the service `kv` through net/http. With HTTP/1.1, each writer has its own connection.
func startKV(o options) (writeFunc, error) {
	leader, err := startServers(o, kvArguments, "/raft/metrics")
	if err != nil {
		return nil, err
	}

	transport := &http.Transport{MaxIdleConnsPerHost: o.writers}
	if o.http2 {
		transport.Protocols = new(http.Protocols)
		transport.Protocols.SetUnencryptedHTTP2(true)
	}
	client := http.Client{Transport: transport, Timeout: writeDeadline}

	put := func(value []byte) error {
		_, err := call(&client, http.MethodPut, "http://"+leader.client+"/kv/"+nextKey(), value)
		return err
	}
	get := func([]byte) error {
		_, err := call(&client, http.MethodGet, "http://"+leader.client+"/kv/"+nextKey(), nil)
		return err
	}
	return prepare(o, put, get)
}

// startEtcd calls etcd through its own client library, whose writers share one connection.
func startEtcd(o options) (writeFunc, error) {
	leader, err := startServers(o, etcdArguments, "/metrics")
	if err != nil {
		return nil, err
	}

	client, err := etcd.NewFromURL(leader.client)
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

// startServers runs a process for each node, until stopServers, and returns the leader.
func startServers(o options, arguments argumentsFunc, metricsPath string) (member, error) {
	addresses, err := freeAddresses(2 * o.nodes)
	if err != nil {
		return member{}, err
	}
	members := make([]member, o.nodes)
	for i := range members {
		members[i] = member{id: i + 1, peer: addresses[2*i], client: addresses[2*i+1]}
	}

	for _, own := range members {
		line, err := arguments(o, own, members)
		if err != nil {
			return member{}, err
		}

		server := exec.Command(o.program, line...)
		// Variables that configure the user's own cluster must not reach this one.
		server.Env = []string{"LD_LIBRARY_PATH=" + os.Getenv("LD_LIBRARY_PATH")}
		if err := server.Start(); err != nil {
			return member{}, fmt.Errorf("%w: name the server with -program", err)
		}
		servers = append(servers, server)
	}

	client := http.Client{Timeout: writeDeadline}
	return awaitLeader(members, func(m member) bool {
		metrics, err := call(&client, http.MethodGet, "http://"+m.client+metricsPath, nil)
		return err == nil && leaderMetric.Match(metrics)
	})
}

func stopServers() {
	for _, server := range servers {
		// Both report only that the process has ended.
		_ = server.Process.Kill()
		_ = server.Wait()
	}
}

// call returns the body of a successful response.
func call(client *http.Client, method, url string, body []byte) ([]byte, error) {
	request, err := http.NewRequest(method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}

	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %s: %s", method, url, response.Status)
	}
	return io.ReadAll(response.Body)
}

func nextKey() string {
	return fmt.Sprintf("k%08d", keysWritten.Add(1)%keyCount)
}
