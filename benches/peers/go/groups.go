package main

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
)

// groupsRun has the JSON form of `Run` in benches/bench/src/groups/mod.rs, which names the facts.
type groupsRun struct {
	Writes measured   `json:"writes"`
	Facts  [6]float64 `json:"facts"`
}

const (
	// ticksToElection is the election timeout in heartbeat intervals. With faster ticks, 1,000 groups lose their leaders.
	ticksToElection = 5
	ledDeadline     = 5 * time.Minute
	noHost          = -1
)

// measureGroups creates many shards, lets them idle, writes to them and closes a host.
func measureGroups(o options) (run groupsRun, err error) {
	if o.addresses, err = freeAddresses(o.nodes); err != nil {
		return run, err
	}
	hosts, members, err := startHosts(o, func(c *config.NodeHostConfig) {
		c.RTTMillisecond = uint64(o.electionTimeout.Milliseconds()) / ticksToElection
		// The default of 16 workers and logs is slower on few cores.
		c.Expert.Engine, c.Expert.LogDB = config.GetDefaultEngineConfig(), config.GetDefaultLogDBConfig()
		c.Expert.Engine.ExecShards, c.Expert.Engine.CommitShards, c.Expert.Engine.ApplyShards = 1, 1, 1
		c.Expert.LogDB.Shards = 1
	})
	if err != nil {
		return run, err
	}
	empty, began := footprint(), time.Now()
	for shard := uint64(1); shard <= o.groups; shard++ {
		if err := startShard(hosts, o.firstNode, members, shard, ticksToElection); err != nil {
			return run, err
		}
	}
	if _, err := awaitLeaders(hosts, o.groups, noHost); err != nil {
		return run, err
	}
	run.Facts[0] = time.Since(began).Seconds()

	time.Sleep(o.time / 2)
	before := usageSoFar()
	time.Sleep(o.time)
	run.Facts[4] = 100 * float64(usageSoFar().CPU-before.CPU) / float64(o.time) / float64(len(hosts))
	for i, used := range footprint() {
		run.Facts[1+i] = (used - empty[i]) / float64(o.groups) / float64(len(hosts))
	}

	var next atomic.Uint64
	run.Writes, err = measure(func(command []byte) error {
		shard := 1 + next.Add(1)%o.groups
		leader := leaderOf(hosts, shard, noHost)
		if leader == noHost {
			return errors.New("a group has no leader")
		}
		return propose(hosts[leader], hosts[leader].GetNoOPSession(shard), command)
	}, o)
	if err != nil {
		return run, err
	}

	victim, err := awaitLeaders(hosts, o.groups, noHost)
	if err != nil {
		return run, err
	}
	lost := time.Now()
	go hosts[victim].Close()
	_, err = awaitLeaders(hosts, o.groups, victim)
	run.Facts[5] = time.Since(lost).Seconds()
	return run, err
}

// awaitLeaders waits until a different host than `except` leads each shard, and returns the one that leads the first.
func awaitLeaders(hosts []*dragonboat.NodeHost, shards uint64, except int) (leader int, err error) {
	deadline := time.Now().Add(ledDeadline)
	for shard := shards; shard >= 1; shard-- {
		for leader = leaderOf(hosts, shard, except); leader == noHost; leader = leaderOf(hosts, shard, except) {
			if time.Now().After(deadline) {
				return noHost, fmt.Errorf("no leader within %v", ledDeadline)
			}
			time.Sleep(5 * time.Millisecond)
		}
	}
	return leader, nil
}

// footprint returns the resident memory in KiB without garbage, the threads and the open descriptors of this process.
func footprint() (used [3]float64) {
	debug.FreeOSMemory()
	status, _ := os.ReadFile("/proc/self/status")
	for i, name := range []string{"VmRSS:", "Threads:"} {
		_, rest, _ := strings.Cut(string(status), name)
		_, _ = fmt.Sscan(rest, &used[i]) // It stays zero if the system does not tell.
	}
	descriptors, _ := os.ReadDir("/proc/self/fd")
	used[2] = float64(len(descriptors))
	return used
}
