package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"sync"
	"time"
)

// A step is a time in which puts begin at a fixed rate, whatever has become of the earlier ones.
type step struct{ rate, seconds int64 }

// offered has the JSON form of `Offered` in benches/bench/src/overload/go_clients.rs, which computes the figures.
type offered struct {
	Writes []ended `json:"writes"`
	Probes []ended `json:"probes"`
}

// ended is one call. Its times count from the beginning of the first step.
type ended struct {
	Due       duration `json:"due"`
	End       duration `json:"end"`
	Succeeded bool     `json:"succeeded"`
}

const (
	// These two are `DEADLINE` and `LAG_MAX` of `bench overload`.
	putDeadline = 2 * time.Second
	lagMax      = 100 * time.Millisecond

	probeDeadline = 3 * time.Second
	probesASecond = 2
)

func (o *options) addStep(text string) error {
	var s step
	if _, err := fmt.Sscanf(text, "%d:%d", &s.rate, &s.seconds); err != nil || s.rate < 1 || s.seconds < 1 {
		return errors.New("expected two positive numbers, as in 2000:5")
	}
	o.steps = append(o.steps, s)
	return nil
}

// offerSteps puts at the leader of kv, and meanwhile probes its liveness.
func offerSteps(o options) (result offered, err error) {
	// Each waiting put is a goroutine. Frequent collections would make this process the bottleneck.
	debug.SetGCPercent(400)
	leader, err := kvLeader(o)
	if err != nil {
		return result, err
	}

	writer, prober, value := kvClient(o), probeClient(o), make([]byte, o.payload)
	put := func(deadline context.Context) bool {
		_, err := writer.call(deadline, http.MethodPut, leader+"/kv/"+nextKey(), value)
		return err == nil
	}
	probe := func(deadline context.Context) bool {
		_, err := prober.call(deadline, http.MethodGet, leader+"/raft/healthz", nil)
		return err == nil
	}

	probing := step{rate: probesASecond}
	for _, s := range o.steps {
		probing.seconds += s.seconds
	}

	var both sync.WaitGroup
	began := time.Now()
	both.Go(func() { result.Writes = offer(o.steps, began, putDeadline, put) })
	both.Go(func() { result.Probes = offer([]step{probing}, began, probeDeadline, probe) })
	both.Wait()
	return result, nil
}

// offer begins each call when it is due, and returns when the last one has ended. It leaves out a call that is overdue,
// because its latency would be that of this process.
func offer(steps []step, began time.Time, timeout time.Duration, call func(context.Context) bool) []ended {
	var lock sync.Mutex
	all := []ended{}
	callAt := func(due time.Duration) {
		deadline, cancel := context.WithDeadline(context.Background(), began.Add(due+timeout))
		defer cancel()
		succeeded := call(deadline)
		one := ended{duration(due), duration(time.Since(began)), succeeded}

		lock.Lock()
		defer lock.Unlock()
		all = append(all, one)
	}

	var waiting sync.WaitGroup
	var start time.Duration
	for _, s := range steps {
		for number := range s.rate * s.seconds {
			due := start + time.Duration(number)*time.Second/time.Duration(s.rate)
			if early := due - time.Since(began); early > 0 {
				// Calls begin in bursts, so that waiting for them does not take a core.
				time.Sleep(max(early, time.Millisecond))
			}
			if time.Since(began)-due <= lagMax {
				waiting.Go(func() { callAt(due) })
			}
		}
		start += time.Duration(s.seconds) * time.Second
	}

	waiting.Wait()
	return all
}
