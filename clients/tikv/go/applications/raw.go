package main

import (
	"bytes"
	"context"
	"hash/crc64"
	"slices"
	"strconv"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/rawkv"
)

type raw struct {
	*rawkv.Client
	// prefix is what the client puts before each key: nothing in version 1, the mode and the keyspace in version 2.
	prefix []byte
}

func rawParts(addresses []string, version kvrpcpb.APIVersion) []part {
	c := raw{Client: must(rawkv.NewClientWithOpts(context.Background(), addresses, rawkv.WithAPIVersion(version)))}
	c.SetAtomicForCAS(true)
	if version == kvrpcpb.APIVersion_V2 {
		c.prefix = []byte{'r', 0, 0, 0}
	}
	return []part{
		{"single", c.single}, {"batches", c.batches}, {"scans", c.scans}, {"delete-range", c.deleteRange},
		{"ttl", c.timeToLive}, {"cas", c.compareAndSwap}, {"counter", c.counter}, {"checksum", c.checksum},
	}
}

// fill writes keys whose values are the keys themselves. Then it divides them into several ranges, which the client
// learns only from the errors of its next requests.
func (c raw) fill(ctx context.Context, k keys, count int) [][]byte {
	all := k.span(0, count)
	check(c.BatchPut(ctx, all, all))
	var borders [][]byte
	for n := count / 4; n < count; n += count / 4 {
		borders = append(borders, k.at(n))
	}
	equal(must(c.GetPDClient().SplitRegions(ctx, borders)).FinishedPercentage, 100)
	return all
}

func (c raw) pairs(ctx context.Context, start, end []byte, limit int) [][]byte {
	found, values, err := c.Scan(ctx, start, end, limit)
	check(err)
	equal(values, found)
	return found
}

func (c raw) single(ctx context.Context, k keys) {
	equal(must(c.Get(ctx, k.at(0))), nil)
	for _, value := range [][]byte{[]byte("one"), {}, bytes.Repeat([]byte{0, 255}, 1<<19)} {
		check(c.Put(ctx, k.at(0), value))
		equal(must(c.Get(ctx, k.at(0))), value)
	}
	check(c.Delete(ctx, k.at(0)))
	equal(must(c.Get(ctx, k.at(0))), nil)
	check(c.Delete(ctx, k.at(0)))
}

func (c raw) batches(ctx context.Context, k keys) {
	all := c.fill(ctx, k, 2000)
	equal(must(c.BatchGet(ctx, all)), all)
	check(c.BatchDelete(ctx, all[1:1999]))
	equal(must(c.BatchGet(ctx, [][]byte{all[1999], all[1000], all[0]})), [][]byte{all[1999], nil, all[0]})
}

func (c raw) scans(ctx context.Context, k keys) {
	all := c.fill(ctx, k, 400)
	equal(c.pairs(ctx, k.start(), k.end(), 1000), all)
	equal(c.pairs(ctx, k.at(50), k.at(300), 1000), all[50:300])
	equal(c.pairs(ctx, k.at(99), k.end(), 3), all[99:102])

	found, values, err := c.Scan(ctx, k.start(), k.end(), 2, rawkv.ScanKeyOnly())
	check(err)
	equal(found, all[:2])
	equal(len(bytes.Join(values, nil)), 0)

	// A reverse scan begins below its first argument and includes its second one.
	found, values, err = c.ReverseScan(ctx, k.at(300), k.at(50), 1000)
	check(err)
	equal(values, found)
	slices.Reverse(found)
	equal(found, all[50:300])
	found, _, err = c.ReverseScan(ctx, k.at(101), k.start(), 2)
	check(err)
	equal(found, [][]byte{all[100], all[99]})
}

func (c raw) deleteRange(ctx context.Context, k keys) {
	all := c.fill(ctx, k, 400)
	check(c.DeleteRange(ctx, k.at(50), k.at(350)))
	equal(c.pairs(ctx, k.start(), k.end(), 1000), slices.Concat(all[:50], all[350:]))
	check(c.Put(ctx, k.at(200), k.at(200)))
	equal(c.pairs(ctx, k.at(50), k.at(350), 1000), all[200:201])
}

func (c raw) timeToLive(ctx context.Context, k keys) {
	all := k.span(0, 4)
	check(c.BatchPutWithTTL(ctx, all, all, []uint64{0, 1000, 2, 2}))
	check(c.Put(ctx, all[2], all[2])) // This removes the limit.
	equal(*must(c.GetKeyTTL(ctx, all[0])), 0)
	left := *must(c.GetKeyTTL(ctx, all[1]))
	expect(left > 900 && left <= 1000, "%d of 1000 seconds are left", left)

	eventually(ctx, func() bool { return must(c.Get(ctx, all[3])) == nil })
	equal(must(c.GetKeyTTL(ctx, all[3])), nil)
	equal(c.pairs(ctx, k.start(), k.end(), 10), all[:3])
	c.swap(ctx, all[3], nil, []byte("new"), nil, true)
}

func (c raw) swap(ctx context.Context, key, expected, value, wantBefore []byte, wantSwapped bool) {
	before, swapped, err := c.CompareAndSwap(ctx, key, expected, value)
	check(err)
	equal(before, wantBefore)
	equal(swapped, wantSwapped)
}

func (c raw) compareAndSwap(ctx context.Context, k keys) {
	one, two := []byte("one"), []byte("two")
	c.swap(ctx, k.at(0), one, two, nil, false)
	c.swap(ctx, k.at(0), nil, one, nil, true)
	c.swap(ctx, k.at(0), nil, two, one, false)
	c.swap(ctx, k.at(0), two, two, one, false)
	c.swap(ctx, k.at(0), one, two, one, true)
	equal(must(c.Get(ctx, k.at(0))), two)
}

// No increment is lost when several clients compete for one key.
func (c raw) counter(ctx context.Context, k keys) {
	check(c.Put(ctx, k.at(0), []byte("0")))
	together(8, func(int) {
		for done := 0; done < 10; {
			before := must(c.Get(ctx, k.at(0)))
			after := strconv.Itoa(must(strconv.Atoi(string(before))) + 1)
			_, swapped, err := c.CompareAndSwap(ctx, k.at(0), before, []byte(after))
			check(err)
			if swapped {
				done++
			}
		}
	})
	equal(string(must(c.Get(ctx, k.at(0)))), "80")
}

// The number of keys is odd. With an even one, a part that all keys share would cancel out of the checksum.
func (c raw) checksum(ctx context.Context, k keys) {
	var want rawkv.RawChecksum
	for _, key := range c.fill(ctx, k, 401) {
		row := slices.Concat(c.prefix, key, key)
		want.Crc64Xor ^= crc64.Checksum(row, crc64.MakeTable(crc64.ECMA))
		want.TotalKvs++
		want.TotalBytes += uint64(len(row))
	}
	equal(must(c.Checksum(ctx, k.start(), k.end())), want)
}
