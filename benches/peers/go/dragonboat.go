package main

import (
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"path/filepath"
	"strconv"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/statemachine"
	"github.com/lni/vfs"
)

// startDragonboat runs one shard.
func startDragonboat(o options) (awaitFunc, error) {
	const shard, tick = 1, 50 * time.Millisecond
	hosts, members, err := startHosts(o, func(c *config.NodeHostConfig) { c.RTTMillisecond = uint64(tick.Milliseconds()) })
	if err != nil {
		return nil, err
	}

	electionTimeout := time.Second
	if o.firstNode > 0 {
		electionTimeout = followerElectionTimeout
	}
	if err := startShard(hosts, o.firstNode, members, shard, uint64(electionTimeout/tick)); err != nil {
		return nil, err
	}

	return func() (writeFunc, error) {
		leader, err := awaitLeaders(hosts, shard, noHost)
		if err != nil {
			return nil, err
		}
		session := hosts[leader].GetNoOPSession(shard)
		return func(command []byte) error { return propose(hosts[leader], session, command) }, nil
	}, nil
}

// addresses has the address of each host, by the id of its replicas. That is the host's position plus one.
type addresses = map[uint64]dragonboat.Target

// startHosts uses the default log store, Pebble. The library has no store in memory, so Pebble gets a file system in
// memory instead.
func startHosts(o options, adjust func(*config.NodeHostConfig)) ([]*dragonboat.NodeHost, addresses, error) {
	for _, name := range []string{"config", "dragonboat", "logdb", "raft", "rsm", "transport"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}

	members := addresses{}
	for i, address := range o.addresses {
		members[uint64(i+1)] = address
	}

	var hosts []*dragonboat.NodeHost
	for i, address := range o.localAddresses() {
		directory := filepath.Join(o.directory, strconv.Itoa(o.firstNode+i+1))
		hostConfig := config.NodeHostConfig{NodeHostDir: directory, RaftAddress: address}
		if !o.durable {
			hostConfig.Expert.FS = vfs.NewMem()
			log.SetOutput(io.Discard) // Pebble keeps reporting that this file system has no disk usage.
		}
		adjust(&hostConfig)
		host, err := dragonboat.NewNodeHost(hostConfig)
		if err != nil {
			return nil, nil, err
		}
		hosts = append(hosts, host)
	}
	return hosts, members, nil
}

// startShard starts a replica on each of the hosts, whose positions begin at `first`.
func startShard(hosts []*dragonboat.NodeHost, first int, members addresses, shard, electionTicks uint64) error {
	machine := func(uint64, uint64) statemachine.IStateMachine { return &dragonboatCounter{} }
	for i, host := range hosts {
		replicaConfig := config.Config{
			ShardID: shard, ReplicaID: uint64(first + i + 1), HeartbeatRTT: 1, ElectionRTT: electionTicks, CheckQuorum: true, PreVote: true,
		}
		if err := host.StartReplica(members, false, machine, replicaConfig); err != nil {
			return err
		}
	}
	return nil
}

// leaderOf returns the position of a host that leads the shard and is not `except`, or noHost.
func leaderOf(hosts []*dragonboat.NodeHost, shard uint64, except int) int {
	for i, host := range hosts {
		if i == except {
			continue
		}
		if id, _, known, err := host.GetLeaderID(shard); err == nil && known && id == uint64(i+1) {
			return i
		}
	}
	return noHost
}

// propose waits until the command is applied. Unlike SyncPropose, it needs no context and no timer for each write.
func propose(leader *dragonboat.NodeHost, session *client.Session, command []byte) error {
	request, err := leader.Propose(session, command, writeDeadline)
	if err != nil {
		return err
	}
	defer request.Release()
	if result := <-request.ResultC(); !result.Completed() {
		return fmt.Errorf("the write did not complete: %+v", result)
	}
	return nil
}

// dragonboatCounter counts commands.
type dragonboatCounter struct{ commands uint64 }

func (c *dragonboatCounter) Update(statemachine.Entry) (statemachine.Result, error) {
	c.commands++
	return statemachine.Result{}, nil
}

func (c *dragonboatCounter) SaveSnapshot(to io.Writer, _ statemachine.ISnapshotFileCollection, _ <-chan struct{}) error {
	return binary.Write(to, binary.LittleEndian, c.commands)
}

func (c *dragonboatCounter) RecoverFromSnapshot(from io.Reader, _ []statemachine.SnapshotFile, _ <-chan struct{}) error {
	return binary.Read(from, binary.LittleEndian, &c.commands)
}

func (c *dragonboatCounter) Lookup(any) (any, error) { return c.commands, nil }
func (c *dragonboatCounter) Close() error            { return nil }
