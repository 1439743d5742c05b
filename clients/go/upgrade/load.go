package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const (
	writers = 4
	// leaseSeconds is shorter than the test, so the lease survives only if it is renewed.
	leaseSeconds = 10
)

// write is a change of a key.
type write struct{ key, value string }

// load is an application: it puts keys, counts in transactions, keeps a lease alive and watches all of that. It never repeats a
// call, so every error that the client library returns fails the test.
type load struct {
	cluster  *cluster
	client   *clientv3.Client
	attempts *attempts
	prefix   string
	lease    clientv3.LeaseID

	ctx      context.Context
	cancel   context.CancelFunc
	stopping atomic.Bool
	writing  sync.WaitGroup

	counted, renewals atomic.Int64
	users             []string

	mutex        sync.Mutex
	acknowledged map[int64]write // by revision
	watched      map[int64]write
	lastWatched  int64
	slowest      time.Duration
	failures     []string
}

func startLoad(c *cluster) *load {
	l := &load{cluster: c, attempts: &attempts{failed: map[string]int{}}, acknowledged: map[int64]write{}, watched: map[int64]write{}}
	l.client = connect("app", c.members, grpc.WithStatsHandler(l.attempts))
	c.application = l.client
	l.ctx, l.cancel = context.WithCancel(c.ctx)
	l.lease = must(l.client.Grant(l.ctx, leaseSeconds)).ID
	l.prefix = fmt.Sprintf("app/%x/", l.lease)
	l.lastWatched = must(l.client.Put(l.ctx, l.prefix+"alive", "yes", clientv3.WithLease(l.lease))).Header.Revision
	go l.keepAlive(must(l.client.KeepAlive(l.ctx, l.lease)))
	go l.watch(l.client.Watch(l.ctx, l.prefix, clientv3.WithPrefix(), clientv3.WithRev(l.lastWatched+1)))
	for writer := range writers {
		l.repeat("put", func(ctx context.Context, turn int) error { return l.put(ctx, writer, turn) })
	}
	l.repeat("transaction", l.count)
	return l
}

func (l *load) close() {
	l.stopping.Store(true)
	l.cluster.application = nil
	l.cancel()
	l.client.Close()
}

func (l *load) fail(format string, arguments ...any) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.failures = append(l.failures, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, arguments...))
}

// repeat makes one call after another until the load stops.
func (l *load) repeat(what string, call func(ctx context.Context, turn int) error) {
	l.writing.Go(func() {
		for turn := 0; !l.stopping.Load(); turn++ {
			ctx, cancel := context.WithTimeout(l.ctx, patience)
			began := time.Now()
			if err := call(ctx, turn); err != nil {
				l.fail("a %s failed after %v: %v", what, time.Since(began), err)
			}
			cancel()
			l.mutex.Lock()
			l.slowest = max(l.slowest, time.Since(began))
			l.mutex.Unlock()
		}
	})
}

func (l *load) acknowledge(revision int64, w write) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.acknowledged[revision] = w
}

// put writes a new key. Every tenth value is large, because large values are stored in another way.
func (l *load) put(ctx context.Context, writer, turn int) error {
	w := write{fmt.Sprintf("%sput/%d/%d", l.prefix, writer, turn), fmt.Sprintf("%d of %d.", turn, writer)}
	if turn%10 == 0 {
		w.value = strings.Repeat(w.value, 500)
	}
	response, err := l.client.Put(ctx, w.key, w.value)
	if err == nil {
		l.acknowledge(response.Header.Revision, w)
	}
	return err
}

// count raises a counter that nobody else writes, so its comparison fails only if a write was lost or made twice.
func (l *load) count(ctx context.Context, _ int) error {
	before := l.counted.Load()
	w := write{l.prefix + "counter", strconv.FormatInt(before+1, 10)}
	unchanged := clientv3.Compare(clientv3.Version(w.key), "=", before)
	response, err := l.client.Txn(ctx).If(unchanged).Then(clientv3.OpPut(w.key, w.value)).Commit()
	if err != nil {
		return err
	}
	if !response.Succeeded {
		return fmt.Errorf("the counter is not at %d", before)
	}
	l.acknowledge(response.Header.Revision, w)
	l.counted.Add(1)
	return nil
}

func (l *load) keepAlive(responses <-chan *clientv3.LeaseKeepAliveResponse) {
	for range responses {
		l.renewals.Add(1)
	}
	if !l.stopping.Load() {
		l.fail("the lease is no longer kept alive")
	}
}

// watch expects every revision once and in order: nothing else writes keys meanwhile.
func (l *load) watch(responses clientv3.WatchChan) {
	var reason error
	for response := range responses {
		reason = response.Err()
		for _, event := range response.Events {
			l.mutex.Lock()
			before := l.lastWatched
			l.lastWatched = event.Kv.ModRevision
			l.watched[event.Kv.ModRevision] = write{string(event.Kv.Key), string(event.Kv.Value)}
			l.mutex.Unlock()
			if event.Kv.ModRevision != before+1 {
				l.fail("the watch went from revision %d to %d", before, event.Kv.ModRevision)
			}
		}
	}
	if l.ctx.Err() == nil {
		l.fail("the watch has ended: %v", reason)
	}
}

// check ends the test if something has failed. It returns the number of acknowledged writes.
func (l *load) check() int {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	shown := l.failures[:min(len(l.failures), 10)]
	holds(len(l.failures) == 0, "%d failures with the members %v:\n%s", len(l.failures), l.cluster, strings.Join(shown, "\n"))
	return len(l.acknowledged)
}

// progress waits for more puts and transactions.
func (l *load) progress() {
	writes, counted := l.check(), l.counted.Load()
	until("more is written", func() bool { return l.check() >= writes+200 && l.counted.Load() >= counted+20 })
}

// step lets the load run for a while in the cluster as it is now, and adds a user.
func (l *load) step(what string) {
	l.progress()
	name := fmt.Sprintf("user-%x-%d", l.lease, len(l.users))
	client := l.cluster.operator(l.cluster.members[len(l.users)%3])
	defer client.Close()
	must(client.UserAdd(l.ctx, name, password))
	must(client.UserGrantRole(l.ctx, name, "app"))
	l.users = append(l.users, name)
	l.progress()
	fmt.Printf("%v, %6d writes: %s\n", l.cluster, l.check(), what)
}

// finish stops the writers and compares what was acknowledged with what was watched, and with what each member has.
func (l *load) finish() {
	l.stopping.Store(true)
	l.writing.Wait()
	last := must(l.client.Get(l.ctx, l.prefix)).Header.Revision
	until("the watch has seen everything", func() bool {
		l.check()
		l.mutex.Lock()
		defer l.mutex.Unlock()
		return l.lastWatched == last
	})
	holds(len(l.watched) == len(l.acknowledged), "%d writes were acknowledged, %d watched", len(l.acknowledged), len(l.watched))
	for revision, w := range l.acknowledged {
		holds(l.watched[revision] == w, "revision %d wrote %s, but the watch saw %s", revision, w.key, l.watched[revision].key)
	}
	for _, m := range l.cluster.members {
		l.findKeys(m)
		l.findUsers(m)
	}
	fmt.Printf("%d writes, %d of them transactions: none failed, none lost, all watched; the slowest took %v\n",
		l.check(), l.counted.Load(), l.slowest.Round(time.Millisecond))
	fmt.Printf("renewals of the lease: %d; users added: %d\n", l.renewals.Load(), len(l.users))
	l.attempts.print()
	must(l.client.Revoke(l.ctx, l.lease))
}

func (l *load) findKeys(m *member) {
	client := connect("app", []*member{m})
	defer client.Close()
	puts := must(client.Get(l.ctx, l.prefix+"put/", clientv3.WithPrefix())).Kvs
	expected := len(l.acknowledged) - int(l.counted.Load())
	holds(len(puts) == expected, "%s has %d of %d keys", m.name, len(puts), expected)
	counter := must(client.Get(l.ctx, l.prefix+"counter")).Kvs
	holds(len(counter) == 1 && counter[0].Version == l.counted.Load(), "%s has the counter %v", m.name, counter)
	for _, kv := range append(puts, counter...) {
		holds(l.acknowledged[kv.ModRevision] == write{string(kv.Key), string(kv.Value)}, "%s has another %s", m.name, kv.Key)
	}
	lease := must(client.TimeToLive(l.ctx, l.lease, clientv3.WithAttachedKeys()))
	holds(lease.TTL >= 0 && len(lease.Keys) == 1, "%s has the lease as %v", m.name, lease)
}

func (l *load) findUsers(m *member) {
	for _, name := range l.users {
		client := connect(name, []*member{m})
		defer client.Close()
		must(client.Get(l.ctx, l.prefix))
		_, err := client.Get(l.ctx, "elsewhere")
		holds(errors.Is(err, rpctypes.ErrPermissionDenied), "%s reads outside of the role at %s: %v", name, m.name, err)
	}
}
