package main

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

type transactional struct{ *txnkv.Client }

// reader is a transaction or a snapshot.
type reader interface {
	Get(context.Context, []byte, ...kv.GetOption) (kv.ValueEntry, error)
}

const missing = "(missing)"

func txnParts(addresses []string, version kvrpcpb.APIVersion) []part {
	c := transactional{must(txnkv.NewClient(addresses, txnkv.WithAPIVersion(version)))}
	return []part{
		{"optimistic", c.optimistic}, {"insert", c.insert}, {"split", c.splitAndScan}, {"pessimistic", c.pessimistic},
		{"deadlock", c.deadlock}, {"one-phase", c.onePhase}, {"async-commit", c.asyncCommit},
		{"follower-read", c.followerReads}, {"stale-read", c.staleReads}, {"bank", c.bank}, {"gc", c.collectGarbage},
	}
}

func get(ctx context.Context, from reader, key []byte) string {
	entry, err := from.Get(ctx, key)
	if tikverr.IsErrNotFound(err) {
		return missing
	}
	check(err)
	return string(entry.Value)
}

func listed(rows tikv.Iterator) (found [][]byte) {
	defer rows.Close()
	for ; rows.Valid(); check(rows.Next()) {
		found = append(found, slices.Clone(rows.Key()))
	}
	return found
}

func (c transactional) now(ctx context.Context) uint64 { return must(c.GetTimestamp(ctx)) }

func (c transactional) latest(ctx context.Context, key []byte) string {
	return get(ctx, c.GetSnapshot(c.now(ctx)), key)
}

// writing begins a transaction that gives keys a value.
func (c transactional) writing(value string, all ...[]byte) *txnkv.KVTxn {
	txn := must(c.Begin())
	for _, key := range all {
		check(txn.Set(key, []byte(value)))
	}
	return txn
}

func (c transactional) locking() *txnkv.KVTxn {
	txn := must(c.Begin())
	txn.SetPessimistic(true)
	return txn
}

// lock locks a key and returns its value. Like a database, it tries again if the key was written while it waited.
func (c transactional) lock(ctx context.Context, txn *txnkv.KVTxn, key []byte, waitMillis int64) (string, error) {
	for {
		request := kv.NewLockCtx(c.now(ctx), waitMillis, time.Now())
		request.InitReturnValues(1)
		if err := txn.LockKeys(ctx, request, key); !tikverr.IsErrWriteConflict(err) {
			return string(request.Values[string(key)].Value), err
		}
	}
}

func (c transactional) split(ctx context.Context, borders ...[]byte) {
	must(c.SplitRegions(ctx, borders, false, nil))
	for _, border := range borders {
		eventually(ctx, func() bool { return slices.Equal(must(c.GetPDClient().GetRegion(ctx, border)).Meta.StartKey, border) })
	}
}

func (c transactional) optimistic(ctx context.Context, k keys) {
	first, second, earlier := c.writing("first", k.at(0)), c.writing("second", k.span(0, 2)...), must(c.Begin())
	check(first.Commit(ctx))
	err := second.Commit(ctx)
	expect(tikverr.IsErrWriteConflict(err), "the second writer of a key got %v", err)
	equal(get(ctx, earlier, k.at(0)), missing)
	equal(c.latest(ctx, k.at(0)), "first")
	equal(c.latest(ctx, k.at(1)), missing)
	equal(get(ctx, c.GetSnapshot(math.MaxUint64), k.at(0)), "first")
}

func (c transactional) insert(ctx context.Context, k keys) {
	insert := func() error {
		txn := must(c.Begin())
		check(txn.GetMemBuffer().SetWithFlags(k.at(0), []byte("new"), kv.SetPresumeKeyNotExists))
		return txn.Commit(ctx)
	}
	check(insert())
	err := insert()
	expect(tikverr.IsErrKeyExist(err), "the second insert of a key got %v", err)
}

func (c transactional) splitAndScan(ctx context.Context, k keys) {
	all := k.span(0, 1000)
	check(c.writing("value", all...).Commit(ctx))
	before := c.GetSnapshot(c.now(ctx))
	c.split(ctx, k.at(100), k.at(500), k.at(501))
	txn := must(c.Begin())
	for _, key := range all[50:950] {
		check(txn.Delete(key))
	}
	check(txn.Commit(ctx))

	equal(listed(must(before.Iter(k.start(), k.end()))), all)
	equal(len(must(before.BatchGet(ctx, all))), len(all))
	backwards := listed(must(before.IterReverse(k.at(900), k.at(10))))
	slices.Reverse(backwards)
	equal(backwards, all[10:900])
	equal(listed(must(c.GetSnapshot(c.now(ctx)).Iter(k.start(), k.end()))), slices.Concat(all[:50], all[950:]))
}

func (c transactional) pessimistic(ctx context.Context, k keys) {
	check(c.writing("old", k.at(0)).Commit(ctx))
	holder, waiter := c.locking(), c.locking()
	equal(must(c.lock(ctx, holder, k.at(0), kv.LockAlwaysWait)), "old")
	equal(c.latest(ctx, k.at(0)), "old") // Such a lock does not stop readers.
	_, err := c.lock(ctx, c.locking(), k.at(0), kv.LockNoWait)
	expect(errors.Is(err, tikverr.ErrLockAcquireFailAndNoWaitSet), "a lock without waiting got %v", err)

	waiting := background(func() { equal(must(c.lock(ctx, waiter, k.at(0), kv.LockAlwaysWait)), "new") })
	_, err = c.lock(ctx, c.locking(), k.at(0), 200)
	expect(errors.Is(err, tikverr.ErrLockWaitTimeout), "a lock with a time limit got %v", err)
	check(holder.Set(k.at(0), []byte("new")))
	check(holder.Commit(ctx))
	check(<-waiting)
	check(waiter.Rollback())
}

// Three transactions in three ranges wait for each other in a circle. At least one is told so, and another goes on.
func (c transactional) deadlock(ctx context.Context, k keys) {
	c.split(ctx, k.at(1), k.at(2))
	txns := []*txnkv.KVTxn{c.locking(), c.locking(), c.locking()}
	for i, txn := range txns {
		must(c.lock(ctx, txn, k.at(i), kv.LockAlwaysWait))
	}
	refused := make([]bool, len(txns))
	together(len(txns), func(i int) {
		_, err := c.lock(ctx, txns[i], k.at((i+1)%len(txns)), 20_000)
		var deadlock *tikverr.ErrDeadlock
		refused[i] = errors.As(err, &deadlock)
		expect(err == nil || refused[i], "a transaction in a deadlock got %v", err)
		check(txns[i].Rollback())
	})
	expect(slices.Contains(refused, true) && slices.Contains(refused, false), "refused: %v", refused)
}

// fastCommit writes keys that somebody reads after the transaction began. That reader must never see the write.
func (c transactional) fastCommit(ctx context.Context, onePhase bool, all ...[]byte) transaction.TxnProbe {
	txn := transaction.TxnProbe{KVTxn: c.writing("fast", all...)}
	txn.SetEnable1PC(onePhase)
	txn.SetEnableAsyncCommit(true)
	txn.SetCausalConsistency(true) // The client then leaves the commit timestamp to the stores alone.
	read := c.now(ctx)
	equal(get(ctx, c.GetSnapshot(read), all[len(all)-1]), missing)
	check(txn.Commit(ctx))
	for _, key := range all {
		equal(get(ctx, c.GetSnapshot(read), key), missing)
		equal(c.latest(ctx, key), "fast")
	}
	return txn
}

func (c transactional) onePhase(ctx context.Context, k keys) {
	expect(c.fastCommit(ctx, true, k.at(0), k.at(1)).GetCommitter().IsOnePC(), "one range needed two phases")
	c.split(ctx, k.at(3))
	expect(!c.fastCommit(ctx, true, k.at(2), k.at(3)).GetCommitter().IsOnePC(), "two ranges committed in one phase")
}

func (c transactional) asyncCommit(ctx context.Context, k keys) {
	c.split(ctx, k.at(1), k.at(2))
	expect(c.fastCommit(ctx, false, k.span(0, 3)...).IsAsyncCommit(), "the commit was not asynchronous")
}

func (c transactional) followerReads(ctx context.Context, k keys) {
	for n := range 30 {
		check(c.writing(strconv.Itoa(n), k.at(0)).Commit(ctx))
		for _, from := range []kv.ReplicaReadType{kv.ReplicaReadFollower, kv.ReplicaReadMixed} {
			snapshot := c.GetSnapshot(c.now(ctx))
			snapshot.SetReplicaRead(from)
			equal(get(ctx, snapshot, k.at(0)), strconv.Itoa(n))
		}
	}
}

func (c transactional) staleReads(ctx context.Context, k keys) {
	var moments []uint64
	for n := range 10 {
		check(c.writing(strconv.Itoa(n), k.at(0)).Commit(ctx))
		moments = append(moments, c.now(ctx))
	}
	for n, moment := range moments {
		snapshot := c.GetSnapshot(moment)
		snapshot.SetIsStalenessReadOnly(true)
		snapshot.SetReplicaRead(kv.ReplicaReadMixed)
		equal(get(ctx, snapshot, k.at(0)), strconv.Itoa(n))
	}
}

// Every snapshot has the same total while money moves with all kinds of commit and the accounts' range splits.
func (c transactional) bank(ctx context.Context, k keys) {
	const accounts = 10
	check(c.writing("100", k.span(0, accounts)...).Commit(ctx))
	together(accounts-2, func(worker int) {
		for round := range 20 {
			if round == 2*worker {
				c.split(ctx, k.at(worker+1))
			}
			pair := rand.Perm(accounts)[:2]
			slices.Sort(pair) // Locks that are taken in order cause no deadlock.
			c.transfer(ctx, worker, k.at(pair[0]), k.at(pair[1]))
			total := 0
			for _, entry := range must(c.GetSnapshot(c.now(ctx)).BatchGet(ctx, k.span(0, accounts))) {
				total += must(strconv.Atoi(string(entry.Value)))
			}
			equal(total, 100*accounts)
		}
	})
}

// The three bits of `kind` choose the options of the transaction.
func (c transactional) transfer(ctx context.Context, kind int, from, to []byte) {
	txn := must(c.Begin())
	txn.SetPessimistic(kind&1 != 0)
	txn.SetEnableAsyncCommit(kind&2 != 0)
	txn.SetEnable1PC(kind&4 != 0)
	for i, key := range [][]byte{from, to} {
		var balance string
		if txn.IsPessimistic() {
			balance = must(c.lock(ctx, txn, key, kv.LockAlwaysWait))
		} else {
			balance = get(ctx, txn, key)
		}
		check(txn.Set(key, []byte(strconv.Itoa(must(strconv.Atoi(balance))+2*i-1))))
	}
	if err := txn.Commit(ctx); txn.IsPessimistic() || !tikverr.IsErrWriteConflict(err) {
		check(err)
	}
}

// Garbage collection resolves the locks of a client that died, and keeps what is visible at the safe point.
func (c transactional) collectGarbage(ctx context.Context, k keys) {
	check(c.writing("old", k.span(0, 2)...).Commit(ctx))
	check(c.writing("kept", k.span(0, 2)...).Commit(ctx))
	abandoned := must(transaction.TxnProbe{KVTxn: c.writing("abandoned", k.at(1))}.NewCommitter(0))
	check(abandoned.PrewriteAllMutations(ctx))
	locks := func() int {
		return len(must(tikv.StoreProbe{KVStore: c.KVStore}.ScanLocks(ctx, k.start(), k.end(), math.MaxUint64)))
	}
	equal(locks(), 1)
	safePoint := c.now(ctx)
	check(c.writing("new", k.at(0)).Commit(ctx))

	equal(must(c.GC(ctx, safePoint)), safePoint)
	equal(locks(), 0)
	equal(must(c.GC(ctx, safePoint-1)), safePoint) // It never goes back.
	equal(get(ctx, c.GetSnapshot(safePoint), k.at(0)), "kept")
	equal(c.latest(ctx, k.at(0)), "new")
	equal(c.latest(ctx, k.at(1)), "kept")
}
