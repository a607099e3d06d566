package main

import (
	"io"
	"os"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// From this many writers on, the library's optional batching makes it faster. With fewer it has its defaults.
const manyWriters = 64

func startHashicorp(o options) (awaitFunc, error) {
	quiet := hclog.NewNullLogger()
	var members raft.Configuration
	for _, address := range o.addresses {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(address), Address: raft.ServerAddress(address)})
	}

	nodes := make([]*raft.Raft, len(o.localAddresses()))
	for i, address := range o.localAddresses() {
		transport, err := raft.NewTCPTransportWithLogger(address, nil, 3, writeDeadline, quiet)
		if err != nil {
			return nil, err
		}

		config := raft.DefaultConfig()
		config.LocalID, config.Logger, config.NoLegacyTelemetry = raft.ServerID(address), quiet, true
		if o.firstNode > 0 {
			config.HeartbeatTimeout, config.ElectionTimeout = followerElectionTimeout, followerElectionTimeout
		}
		var machine raft.FSM = &hashicorpCounter{}
		if o.writers >= manyWriters {
			machine = &hashicorpBatchCounter{}
			config.BatchApplyCh, config.MaxAppendEntries = true, 512
			if o.durable && o.writers >= 1024 {
				config.MaxAppendEntries = 1024
			}
		}
		log, stable, err := hashicorpStores(o, quiet)
		if err != nil {
			return nil, err
		}
		// The library considers its first snapshot after two minutes.
		snapshots := raft.NewInmemSnapshotStore()
		if err := raft.BootstrapCluster(config, log, stable, snapshots, transport, members); err != nil {
			return nil, err
		}
		if nodes[i], err = raft.NewRaft(config, machine, log, stable, snapshots, transport); err != nil {
			return nil, err
		}
	}

	return func() (writeFunc, error) {
		leader, err := awaitLeader(nodes, func(node *raft.Raft) bool { return node.State() == raft.Leader })
		if err != nil {
			return nil, err
		}
		write := func(command []byte) error { return leader.Apply(command, 0).Error() }
		return write, leader.Barrier(writeDeadline).Error()
	}, nil
}

// hashicorpStores opens raft-wal behind a cache of recent entries, or the library's store in memory.
func hashicorpStores(o options, logger hclog.Logger) (raft.LogStore, raft.StableStore, error) {
	if !o.durable {
		store := raft.NewInmemStore()
		return store, store, nil
	}
	directory, err := os.MkdirTemp(o.directory, "node-")
	if err != nil {
		return nil, nil, err
	}
	store, err := wal.Open(directory, wal.WithLogger(logger))
	if err != nil {
		return nil, nil, err
	}
	cached, err := raft.NewLogCache(512, store)
	return cached, store, err
}

// hashicorpCounter counts commands. It is its own snapshot, which is empty.
type hashicorpCounter struct{ commands uint64 }

func (c *hashicorpCounter) Apply(*raft.Log) any                  { c.commands++; return nil }
func (c *hashicorpCounter) Snapshot() (raft.FSMSnapshot, error)  { return c, nil }
func (c *hashicorpCounter) Restore(from io.ReadCloser) error     { return from.Close() }
func (c *hashicorpCounter) Persist(sink raft.SnapshotSink) error { return sink.Close() }
func (c *hashicorpCounter) Release()                             {}

// hashicorpBatchCounter also implements raft.BatchingFSM.
type hashicorpBatchCounter struct{ hashicorpCounter }

func (c *hashicorpBatchCounter) ApplyBatch(entries []*raft.Log) []any {
	c.commands += uint64(len(entries))
	return make([]any, len(entries))
}
