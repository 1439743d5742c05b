package main

import (
	"fmt"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// largeKeys is above the number from which on the state file has format 4.
const largeKeys = 1_510_000

// largeStore lets a store grow into format 4, which the release refuses, and goes back in both ways of docs/etcd/upgrade.md.
func largeStore(c *cluster, released, today build) {
	c.found(today)
	c.enableUsers()
	m, other := c.members[0], c.members[1]
	c.fill()
	for _, each := range c.members {
		c.checkpoint(each) // all keys are in the file now, and later changes are few
	}
	l := startLoad(c)
	defer l.close()
	l.step("the store is large")

	id := c.status(m).Header.MemberId
	for _, each := range []*member{m, other} {
		c.checkpoint(each)
		holds(each.logged("the state file was upgraded to the format for large databases"), "%s has not announced the new format", each.name)
	}
	m.stop()
	m.spawn(released, c.initialCluster())
	code := m.exitCode()
	holds(code == 1 && strings.Contains(m.lastLine(), "the state file has format 4"), "status %d: %s", code, m.lastLine())
	fmt.Println("the old build refuses:", m.lastLine())
	m.spawn(today, c.initialCluster())
	m.ready()
	holds(!m.logged("installing a snapshot") && !m.logged("damaged") && !m.logged("is corrupt"), "the refusal has harmed the data")
	l.step("the new build starts again after the refusal")

	m.stop()
	c.replace(m, id, released, other)
	l.step("a member with the old build has replaced it")
	l.finish()
	before := c.sameHashes()

	file := c.save(other, "large.db")
	c.restore(file, released)
	after := c.sameHashes()
	holds(before == after, "the old build has restored %v as %v", before, after)
	fmt.Printf("%v: restored from a snapshot file of the new build\n", c)
}

// fill writes many small keys.
func (c *cluster) fill() {
	const batch, fillers = 125, 8
	client := connect("root", c.members)
	defer client.Close()
	var filling sync.WaitGroup
	errs := make([]error, fillers)
	for filler := range fillers {
		filling.Go(func() {
			for first := filler * batch; first < largeKeys && errs[filler] == nil; first += fillers * batch {
				puts := make([]clientv3.Op, batch)
				for i := range puts {
					puts[i] = clientv3.OpPut(fmt.Sprintf("k%07d", first+i), "")
				}
				_, errs[filler] = client.Txn(c.ctx).Then(puts...).Commit()
			}
		})
	}
	filling.Wait()
	for _, err := range errs {
		fine(err)
	}
}
