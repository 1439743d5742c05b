package main

import (
	"sync"
	"syscall"
	"time"
)

// Providers let an idle device save up a little of its allowance.
const burst = 10 * time.Millisecond

type limits struct {
	latency        time.Duration
	iops           int64
	bytesPerSecond int64
}

// A throttle admits transfers in the order of their arrival. Their latencies overlap.
type throttle struct {
	limits
	mutex sync.Mutex
	// When the allowance has paid for all transfers so far.
	paidUntil time.Time
}

// admit returns the time at which a transfer that begins now is complete.
func (t *throttle) admit(bytes int) time.Time {
	cost := time.Duration(int64(bytes) * int64(time.Second) / t.bytesPerSecond)
	if t.iops > 0 {
		cost = max(cost, time.Second/time.Duration(t.iops))
	}
	t.mutex.Lock()
	defer t.mutex.Unlock()
	now := time.Now()
	debt := max(t.paidUntil.Sub(now), -burst) + cost
	t.paidUntil = now.Add(debt)
	return now.Add(max(debt, 0) + t.latency)
}

// sleepUntil uses the system call, because Go's timers round short waits up to a millisecond.
func sleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		duration := syscall.NsecToTimespec(int64(left))
		_ = syscall.Nanosleep(&duration, nil) // after a signal, the loop sleeps again
	}
}
