package main

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// measured has the JSON form of `Measured` in benches/bench/src/load.rs.
type measured struct {
	Took   duration `json:"took"`
	Calls  int      `json:"calls"`
	Failed int      `json:"failed"`
	P50    duration `json:"p50"`
	P99    duration `json:"p99"`
	P999   duration `json:"p99_9"`
	Usage  usage    `json:"usage"`
}

// usage is the cost of processes.
type usage struct {
	CPU      duration `json:"cpu"`
	Switches int64    `json:"switches"`
	Calls    int64    `json:"calls"`
}

// duration has the JSON form of Rust's Duration.
type duration time.Duration

func (d duration) MarshalJSON() ([]byte, error) {
	const second = duration(time.Second)
	return fmt.Appendf(nil, `{"secs":%d,"nanos":%d}`, d/second, d%second), nil
}

const (
	warmingUp int32 = iota
	measuring
	done
)

// tally is what one writer has counted.
type tally struct {
	answered, failed int
	latencies        []duration
	lastFailure      error
}

// measure counts as `bench` does: the throughput has the writes that end during the measurement, and the latencies
// are those of the writes that begin during it.
func measure(write writeFunc, o options) (measured, error) {
	var phase atomic.Int32
	var writers sync.WaitGroup
	tallies := make([]tally, o.writers)
	payload := bytes.Repeat([]byte{0x5a}, o.payload)
	for i := range tallies {
		writers.Go(func() { tallies[i] = keepWriting(write, payload, &phase) })
	}

	time.Sleep(o.time / 2)
	fmt.Println("begin")
	before, errBefore := usageWithFollowers()
	began := time.Now()
	phase.Store(measuring)
	time.Sleep(o.time)
	phase.Store(done)
	took := time.Since(began)
	after, errAfter := usageWithFollowers()
	fmt.Println("end")
	writers.Wait()
	if err := cmp.Or(errBefore, errAfter); err != nil {
		return measured{}, err
	}

	result := measured{
		Took:  duration(took),
		Usage: usage{after.CPU - before.CPU, after.Switches - before.Switches, after.Calls - before.Calls},
	}
	var latencies []duration
	var lastFailure error
	for _, t := range tallies {
		result.Calls += t.answered
		result.Failed += t.failed
		latencies = append(latencies, t.latencies...)
		if t.lastFailure != nil {
			lastFailure = t.lastFailure
		}
	}
	if result.Calls == 0 || len(latencies) == 0 {
		return result, fmt.Errorf("no write succeeded; the last failure: %v", lastFailure)
	}
	slices.Sort(latencies)
	permille := func(rank int) duration { return latencies[(len(latencies)*rank-1)/1000] }
	result.P50, result.P99, result.P999 = permille(500), permille(990), permille(999)
	return result, nil
}

// keepWriting is one closed-loop writer. Neither library modifies a command, so all writes share one payload, as they
// do in `bench`.
func keepWriting(write writeFunc, payload []byte, phase *atomic.Int32) (t tally) {
	for now := phase.Load(); now != done; now = phase.Load() {
		began := time.Now()
		if err := write(payload); err != nil {
			if now == measuring {
				t.failed++
			}
			t.lastFailure = err
			time.Sleep(5 * time.Millisecond)
			continue
		}
		if now == measuring {
			t.latencies = append(t.latencies, duration(time.Since(began)))
		}
		if phase.Load() == measuring {
			t.answered++
		}
	}
	return t
}

// usageSoFar is the cost of this process. It leaves at zero what the system does not count.
func usageSoFar() (u usage) {
	var r syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &r) == nil {
		u.CPU, u.Switches = duration(r.Utime.Nano()+r.Stime.Nano()), int64(r.Nvcsw+r.Nivcsw)
	}
	if io, err := os.ReadFile("/proc/self/io"); err == nil {
		var ignored, reads, writes int64
		const format = "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d"
		if _, err := fmt.Sscanf(string(io), format, &ignored, &ignored, &reads, &writes); err == nil {
			u.Calls = reads + writes
		}
	}
	return u
}
