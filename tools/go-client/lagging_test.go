package client_test

import (
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// lagRounds repeats each test, because a follower can catch up before the request arrives.
const lagRounds = 5

// roles returns the leader and one follower.
func (c *cluster) roles(t *testing.T) (leader, follower int) {
	t.Helper()
	for member, address := range c.clients {
		client := connect(t, address)
		get(t, client, "whatever")
		status, err := client.Status(within(t), address)
		same(t, "status", err, nil)
		if status.Leader == status.Header.MemberId {
			leader = member
		}
	}
	return leader, (leader + 1) % len(c.clients)
}

// missedBy makes a change while a member is frozen, after other writes that it must apply first.
func (c *cluster) missedBy(t *testing.T, member int, writer *clientv3.Client, change func()) {
	t.Helper()
	process := c.commands[member].Process
	same(t, "freeze", process.Signal(syscall.SIGSTOP), nil)
	for range 20 {
		put(t, writer, "backlog", strings.Repeat("x", 10_000))
	}
	change()
	same(t, "resume", process.Signal(syscall.SIGCONT), nil)
}

func TestLaggingFollowerListsANewLease(t *testing.T) {
	members := killable(t)
	leader, follower := members.roles(t)
	writer, reader := connect(t, members.clients[leader]), connect(t, members.clients[follower])
	for round := range lagRounds {
		members.missedBy(t, follower, writer, func() { grant(t, writer, long) })
		answer, err := reader.Leases(within(t))
		same(t, "list", err, nil)
		same(t, "leases", len(answer.Leases), round+1)
	}
}

func TestLaggingFollowerKnowsThatAuthenticationIsOff(t *testing.T) {
	members := killable(t, "--bcrypt-cost=4")
	leader, follower := members.roles(t)
	anyone := connect(t, members.clients[follower])
	_, err := anyone.UserAdd(within(t), "root", "secret")
	same(t, "add root", err, nil)
	_, err = anyone.UserGrantRole(within(t), "root", "root")
	same(t, "grant root", err, nil)
	for range lagRounds {
		_, err = anyone.AuthEnable(within(t))
		same(t, "enable", err, nil)
		root := connectAs(t, []string{members.clients[leader]}, "root", "secret")
		members.missedBy(t, follower, root, func() {
			_, err = root.AuthDisable(within(t))
			same(t, "disable", err, nil)
		})
		grant(t, anyone, long)
	}
}
