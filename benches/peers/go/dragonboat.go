package main

import (
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"path/filepath"
	"strconv"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/statemachine"
	"github.com/lni/vfs"
)

const shard = 1

// A replica is one member of the shard.
type replica struct {
	id   uint64
	host *dragonboat.NodeHost
}

// startDragonboat runs one shard on the default log store, Pebble. The library has no store in memory, so Pebble gets
// a file system in memory instead.
func startDragonboat(o options) (writeFunc, error) {
	for _, name := range []string{"config", "dragonboat", "logdb", "raft", "rsm", "transport"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
	addresses, err := freeAddresses(o.nodes)
	if err != nil {
		return nil, err
	}
	members := map[uint64]dragonboat.Target{}
	for i, address := range addresses {
		members[uint64(i+1)] = address
	}

	var replicas []replica
	for id, address := range members {
		directory := filepath.Join(o.directory, strconv.FormatUint(id, 10))
		hostConfig := config.NodeHostConfig{NodeHostDir: directory, RaftAddress: address, RTTMillisecond: 50}
		if !o.durable {
			hostConfig.Expert.FS = vfs.NewMem()
			log.SetOutput(io.Discard) // Pebble keeps reporting that this file system has no disk usage.
		}
		host, err := dragonboat.NewNodeHost(hostConfig)
		if err != nil {
			return nil, err
		}
		machine := func(uint64, uint64) statemachine.IStateMachine { return &dragonboatCounter{} }
		replicaConfig := config.Config{
			ShardID: shard, ReplicaID: id, HeartbeatRTT: 1, ElectionRTT: 20, CheckQuorum: true, PreVote: true,
		}
		if err := host.StartReplica(members, false, machine, replicaConfig); err != nil {
			return nil, err
		}
		replicas = append(replicas, replica{id, host})
	}

	leader, err := awaitLeader(replicas, func(r replica) bool {
		id, _, known, err := r.host.GetLeaderID(shard)
		return err == nil && known && id == r.id
	})
	if err != nil {
		return nil, err
	}
	session := leader.host.GetNoOPSession(shard)
	// Unlike SyncPropose, this needs no context and no timer for each write.
	return func(command []byte) error {
		request, err := leader.host.Propose(session, command, writeDeadline)
		if err != nil {
			return err
		}
		defer request.Release()
		if result := <-request.ResultC(); !result.Completed() {
			return fmt.Errorf("the write did not complete: %+v", result)
		}
		return nil
	}, nil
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
