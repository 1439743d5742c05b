package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// password is that of every user.
const password = "secret"

// cluster is three members, and what an operator does with them.
type cluster struct {
	directory string
	members   []*member
	hasUsers  bool
	// application is the client of the load, while there is one.
	application *clientv3.Client
	// ctx ends with the scenario.
	ctx    context.Context
	cancel context.CancelFunc
}

func newCluster(directory string) *cluster {
	c := &cluster{directory: directory}
	c.ctx, c.cancel = context.WithTimeout(context.Background(), 10*patience)
	urls := freeURLs(6)
	for i := range 3 {
		name := fmt.Sprintf("m%d", i)
		place := filepath.Join(directory, name)
		c.members = append(c.members, &member{name: name, clientURL: urls[i], peerURL: urls[i+3], dataDir: place, logFile: place + ".log"})
	}
	return c
}

func (c *cluster) close() {
	c.cancel()
	for _, m := range c.members {
		if m.runs() {
			_ = m.process.Process.Kill() // it may have just ended
			<-m.ended
		}
	}
}

// String names the build of each member.
func (c *cluster) String() string {
	var names []string
	for _, m := range c.members {
		names = append(names, m.build.name)
	}
	return strings.Join(names, " ")
}

func (c *cluster) initialCluster() string {
	var peers []string
	for _, m := range c.members {
		peers = append(peers, m.name+"="+m.peerURL)
	}
	return "--initial-cluster=" + strings.Join(peers, ",")
}

// connect makes a client with etcd's default settings.
func connect(user string, members []*member, options ...grpc.DialOption) *clientv3.Client {
	config := clientv3.Config{DialTimeout: patience, Logger: zap.NewNop(), DialOptions: options}
	if user != "" {
		config.Username, config.Password = user, password
	}
	for _, m := range members {
		config.Endpoints = append(config.Endpoints, m.clientURL)
	}
	return must(clientv3.New(config))
}

// operator makes a client of one member that may do everything.
func (c *cluster) operator(m *member) *clientv3.Client {
	if c.hasUsers {
		return connect("root", []*member{m})
	}
	return connect("", []*member{m})
}

// command runs a command of a build, which must succeed.
func (c *cluster) command(b build, arguments ...string) {
	output, err := exec.CommandContext(c.ctx, b.path, arguments...).CombinedOutput()
	holds(err == nil, "%s %v: %v: %s", b.name, arguments, err, output)
}

// found starts all members with one build.
func (c *cluster) found(b build, flags ...string) {
	for _, m := range c.members {
		m.spawn(b, append(flags, c.initialCluster())...)
	}
	for _, m := range c.members {
		m.ready()
	}
}

// enableUsers adds root, and the user app, who may use the keys under app/.
func (c *cluster) enableUsers() {
	client := c.operator(c.members[0])
	defer client.Close()
	for _, name := range []string{"root", "app"} {
		must(client.UserAdd(c.ctx, name, password))
		must(client.RoleAdd(c.ctx, name))
		must(client.UserGrantRole(c.ctx, name, name))
	}
	must(client.RoleGrantPermission(c.ctx, "app", "app/", "app0", clientv3.PermissionType(clientv3.PermReadWrite)))
	must(client.AuthEnable(c.ctx))
	c.hasUsers = true
}

func (c *cluster) status(m *member) *clientv3.StatusResponse {
	client := c.operator(m)
	defer client.Close()
	return must(client.Status(c.ctx, m.clientURL))
}

// lead makes a member the leader.
func (c *cluster) lead(m *member) {
	id := c.status(m).Header.MemberId
	until(m.name+" leads", func() bool {
		for _, other := range c.members {
			if status := c.status(other); other != m && status.Leader == status.Header.MemberId {
				client := c.operator(other)
				_, _ = client.MoveLeader(c.ctx, id) // the result is checked below
				client.Close()
			}
		}
		return c.status(m).Leader == id
	})
}

// change restarts a member with another build, as docs/etcd/upgrade.md describes it.
func (c *cluster) change(m *member, to build) {
	m.stop()
	c.start(m, to)
}

// start starts a stopped member and waits until it is ready. The release accepts writes before it can forward them, and loses
// some. So the load keeps away from it meanwhile, as docs/etcd/upgrade.md says.
func (c *cluster) start(m *member, b build, flags ...string) {
	if b.isRelease && c.application != nil {
		all := c.application.Endpoints()
		c.application.SetEndpoints(slices.DeleteFunc(slices.Clone(all), func(url string) bool { return url == m.clientURL })...)
		defer c.application.SetEndpoints(all...)
	}
	m.spawn(b, append(flags, c.initialCluster())...)
	m.ready()
}

// bySnapshot keeps a member away until the log of the leader no longer has what it needs.
func (c *cluster) bySnapshot(m, leader *member, l *load) {
	until(m.name+" has received a snapshot", func() bool {
		c.lead(leader)
		sent := strings.Count(leader.log(), "sending a snapshot")
		m.stop()
		time.Sleep(2 * time.Second) // a leader keeps the log for a follower that has answered within two election timeouts
		l.progress()
		c.checkpoint(leader) // after which its log is cut
		l.progress()
		c.start(m, m.build)
		return m.logged("installing a snapshot") && strings.Count(leader.log(), "sending a snapshot") > sent
	})
}

// replace removes a stopped member, empties its data directory and adds it again.
func (c *cluster) replace(m *member, id uint64, with build, through *member) {
	client := c.operator(through)
	defer client.Close()
	must(client.MemberRemove(c.ctx, id))
	fine(os.RemoveAll(m.dataDir))
	must(client.MemberAdd(c.ctx, []string{m.peerURL}))
	c.start(m, with, "--initial-cluster-state=existing")
	until(m.name+" has a vote", func() bool { return !c.status(m).IsLearner })
}

// save saves a snapshot of a member with that member's build, and returns the file.
func (c *cluster) save(m *member, name string) string {
	file := filepath.Join(c.directory, name)
	c.command(m.build, "snapshot", "save", file, "--endpoints", m.clientURL, "--user", "root:"+password)
	return file
}

// checkpoint makes a member write its state to its file, which it does before it sends a snapshot to a client.
func (c *cluster) checkpoint(m *member) {
	client := c.operator(m)
	defer client.Close()
	fine(must(client.SnapshotWithVersion(c.ctx)).Snapshot.Close())
}

// restore replaces the cluster with one that a build makes from a snapshot file.
func (c *cluster) restore(file string, b build) {
	token := "--initial-cluster-token=" + filepath.Base(file)
	for _, m := range c.members {
		m.stop()
	}
	for _, m := range c.members {
		fine(os.RemoveAll(m.dataDir))
		c.command(b, "snapshot", "restore", file, "--name", m.name, "--data-dir", m.dataDir, c.initialCluster(), token,
			"--initial-advertise-peer-urls", m.peerURL)
	}
	c.found(b, token)
}

// state is a revision, and the hash of all keys and their history up to it.
type state struct {
	revision int64
	hash     uint32
}

// sameHashes checks that all members have the same data, and that none has raised an alarm.
func (c *cluster) sameHashes() (all state) {
	for i, m := range c.members {
		client := c.operator(m)
		defer client.Close()
		// After a linearizable read, this member has applied the revision that the first one reported.
		revision := must(client.Get(c.ctx, "app/")).Header.Revision
		if i == 0 {
			all.revision = revision
		}
		hash := must(client.HashKV(c.ctx, m.clientURL, all.revision)).Hash
		holds(i == 0 || hash == all.hash, "at revision %d, %s has the hash %d and m0 has %d", all.revision, m.name, hash, all.hash)
		all.hash = hash
		alarms := must(client.AlarmList(c.ctx)).Alarms
		holds(len(alarms) == 0, "alarms: %v", alarms)
	}
	return all
}
