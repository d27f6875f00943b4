// One member of a group of hashicorp/raft, for `cargo xtask versus-hashicorp`. It takes the same
// arguments and lines as crates/quorate/examples/benchmark_member.rs.
package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"
)

const (
	commandBytes = 16
	// As in Consul and Vault.
	cachedEntries = 512
	timeout       = 10 * time.Second
)

// total adds up the lengths of all commands.
type total struct{ bytes uint64 }

func (t *total) Apply(entry *raft.Log) any {
	t.bytes += uint64(len(entry.Data))
	return t.bytes
}

func (t *total) Snapshot() (raft.FSMSnapshot, error) { return &total{t.bytes}, nil }

func (t *total) Restore(input io.ReadCloser) error {
	defer input.Close()
	return binary.Read(input, binary.BigEndian, &t.bytes)
}

func (t *total) Persist(sink raft.SnapshotSink) error {
	if err := binary.Write(sink, binary.BigEndian, t.bytes); err != nil {
		return err
	}
	return sink.Close()
}

func (t *total) Release() {}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func start(directory, address string, peers []string) *raft.Raft {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(address)
	config.LogLevel = "off"
	// Off by default, but it helps with many clients.
	config.BatchApplyCh = true
	snapshots := must(raft.NewFileSnapshotStore(directory, 2, io.Discard))
	store := must(boltdb.NewBoltStore(filepath.Join(directory, "raft.db")))
	transport := must(raft.NewTCPTransport(address, nil, 3, timeout, io.Discard))
	entries := must(raft.NewLogCache(cachedEntries, store))
	member := must(raft.NewRaft(config, &total{}, entries, store, snapshots, transport))
	var founders raft.Configuration
	for _, peer := range peers {
		server := raft.Server{ID: raft.ServerID(peer), Address: raft.ServerAddress(peer)}
		founders.Servers = append(founders.Servers, server)
	}
	must(0, member.BootstrapCluster(founders).Error())
	return member
}

// load returns the latencies of all commands that the clients finish in this time.
func load(member *raft.Raft, clients int, duration time.Duration) []time.Duration {
	end := time.Now().Add(duration)
	latencies := make([][]time.Duration, clients)
	var running sync.WaitGroup
	for client := range latencies {
		running.Add(1)
		go func(client int) {
			defer running.Done()
			for began := time.Now(); began.Before(end); began = time.Now() {
				must(0, member.Apply(make([]byte, commandBytes), timeout).Error())
				latencies[client] = append(latencies[client], time.Since(began))
			}
		}(client)
	}
	running.Wait()
	var all []time.Duration
	for _, ofClient := range latencies {
		all = append(all, ofClient...)
	}
	return all
}

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: member DIRECTORY ADDRESS PEER...")
	}
	member := start(os.Args[1], os.Args[2], os.Args[3:])
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var clients, milliseconds int
		must(fmt.Sscan(lines.Text(), &clients, &milliseconds))
		if member.State() != raft.Leader {
			fmt.Println("follower")
			continue
		}
		began := time.Now()
		latencies := load(member, clients, time.Duration(milliseconds)*time.Millisecond)
		rate := float64(len(latencies)) / time.Since(began).Seconds()
		slices.Sort(latencies)
		fmt.Println(rate, latencies[len(latencies)/2].Microseconds())
	}
}
