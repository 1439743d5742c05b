// Program upgrade runs a released build beside today's. It changes the members of a cluster from one to the other and back,
// one at a time, while etcd's own client uses the cluster. No call may fail, and nothing may be lost.
package main

import (
	"flag"
	"fmt"
	"os"
	"time"
)

// patience bounds every wait.
const patience = 2 * time.Minute

// build is one of the two programs.
type build struct {
	name, path string
	isRelease  bool
	// holdsLevel keeps the feature level where the release can follow.
	holdsLevel bool
}

func main() {
	oldPath := flag.String("old", "", "the released program")
	newPath := flag.String("new", "", "today's program")
	large := flag.Bool("large", false, "test only a store that is too large for the release's format")
	flag.Parse()
	if *oldPath == "" || *newPath == "" {
		flag.Usage()
		os.Exit(2)
	}
	released, today := build{name: "old", path: *oldPath, isRelease: true}, build{name: "new", path: *newPath}
	holding := build{name: "new", path: *newPath, holdsLevel: true}
	var passed bool
	if *large {
		passed = part("large store", released, holding, largeStore)
	} else {
		passed = part("there and back", released, holding, thereAndBack)
		passed = part("leaders stop", released, today, leadersStop) && passed
		passed = part("snapshot files", released, today, snapshotFiles) && passed
	}
	if !passed {
		os.Exit(1)
	}
	fmt.Println("upgrade: everything as expected")
}

// part runs one scenario with a cluster of its own. If it fails, the members' logs and data stay.
func part(name string, released, today build, run func(c *cluster, released, today build)) (passed bool) {
	fmt.Printf("--- %s\n", name)
	began := time.Now()
	c := newCluster(must(os.MkdirTemp("", "kontiki-upgrade-")))
	defer func() {
		c.close()
		if found := recover(); found != nil {
			text, ok := found.(unexpected)
			if !ok {
				panic(found)
			}
			fmt.Printf("%s: WRONG: %s\nlogs and data are in %s\n", name, text, c.directory)
			return
		}
		passed = os.RemoveAll(c.directory) == nil
		fmt.Printf("%s: ok, %.1f s\n", name, time.Since(began).Seconds())
	}()
	run(c, released, today)
	return
}

// thereAndBack upgrades and downgrades under load. In each mixed cluster both builds lead.
func thereAndBack(c *cluster, released, today build) {
	c.found(released)
	c.enableUsers()
	l := startLoad(c)
	defer l.close()
	// As docs/etcd/upgrade.md says: the release can lose a write that is on its way to it when it stops as the leader.
	changeLeader := func(m, next *member, to build) {
		if m.build.isRelease {
			c.lead(next)
			l.progress()
		}
		c.change(m, to)
	}
	for _, to := range []build{today, released} {
		first, second, third := c.members[0], c.members[1], c.members[2]
		c.lead(third)
		c.change(first, to)
		l.step("a follower has changed")
		c.lead(first)
		l.step("the changed member leads")
		c.bySnapshot(third, first, l)
		l.step(fmt.Sprintf("the %s build has sent a snapshot to the %s one", to.name, third.build.name))
		c.lead(second)
		changeLeader(second, first, to)
		l.step("the leader has changed")
		c.lead(third)
		l.step("the last unchanged member leads")
		changeLeader(third, first, to)
		l.step("all have changed")
		c.sameHashes()
	}
	l.finish()
	c.sameHashes()
}

// leadersStop restarts the leader again and again under load, as later upgrades will do with today's build.
func leadersStop(c *cluster, _, today build) {
	c.found(today)
	c.enableUsers()
	l := startLoad(c)
	defer l.close()
	for round := range 9 {
		leader := c.members[round%3]
		c.lead(leader)
		l.progress()
		c.change(leader, today)
	}
	l.finish()
	c.sameHashes()
}

// snapshotFiles saves a snapshot with each build, and restores it with the other.
func snapshotFiles(c *cluster, released, today build) {
	c.found(released)
	c.enableUsers()
	for round, to := range []build{today, released} {
		l := startLoad(c)
		l.step("before the snapshot")
		l.finish()
		l.close()
		before := c.sameHashes()
		c.restore(c.save(c.members[0], fmt.Sprintf("snapshot-%d.db", round)), to)
		after := c.sameHashes()
		holds(before == after, "the %s build has restored %v as %v", to.name, before, after)
	}
}

// unexpected is what a check panics with.
type unexpected string

func holds(is bool, format string, arguments ...any) {
	if !is {
		panic(unexpected(fmt.Sprintf(format, arguments...)))
	}
}

func fine(err error) { holds(err == nil, "unexpected error: %v", err) }

func must[T any](value T, err error) T {
	fine(err)
	return value
}

// until waits for a condition.
func until(what string, is func() bool) {
	for deadline := time.Now().Add(patience); !is(); time.Sleep(20 * time.Millisecond) {
		holds(time.Now().Before(deadline), "waited in vain until %s", what)
	}
}
