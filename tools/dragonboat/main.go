// One host of dragonboat's groups, for `cargo xtask versus-dragonboat`. It takes the same
// arguments and lines as crates/quorate/examples/benchmark_member.rs with --groups.
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/plugin/tan"
	sm "github.com/lni/dragonboat/v4/statemachine"
)

const (
	commandBytes = 16
	// The replica of each group on the first peer.
	firstReplica = 1
	timeout      = 10 * time.Second
)

// total adds up the lengths of all commands.
type total struct{ bytes uint64 }

func (t *total) Update(entry sm.Entry) (sm.Result, error) {
	t.bytes += uint64(len(entry.Cmd))
	return sm.Result{Value: t.bytes}, nil
}

func (t *total) Lookup(any) (any, error) { return t.bytes, nil }

func (t *total) SaveSnapshot(output io.Writer, _ sm.ISnapshotFileCollection, _ <-chan struct{}) error {
	return binary.Write(output, binary.BigEndian, t.bytes)
}

func (t *total) RecoverFromSnapshot(input io.Reader, _ []sm.SnapshotFile, _ <-chan struct{}) error {
	return binary.Read(input, binary.BigEndian, &t.bytes)
}

func (t *total) Close() error { return nil }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func start(settings config.NodeHostConfig, peers []string, groups uint64) *dragonboat.NodeHost {
	for _, name := range []string{"config", "dragonboat", "logdb", "raft", "raftpb", "registry", "rsm", "tan", "transport"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
	host := must(dragonboat.NewNodeHost(settings))
	founders := map[uint64]string{}
	for place, peer := range peers {
		founders[firstReplica+uint64(place)] = peer
	}
	// Quorate's timers. Snapshots are off, which only saves work.
	group := config.Config{ElectionRTT: 10, HeartbeatRTT: 1, CheckQuorum: true, PreVote: true}
	group.ReplicaID = firstReplica + uint64(slices.Index(peers, settings.RaftAddress))
	initial := func(uint64, uint64) sm.IStateMachine { return &total{} }
	for group.ShardID = 1; group.ShardID <= groups; group.ShardID++ {
		must(0, host.StartReplica(founders, false, initial, group))
	}
	return host
}

// leadsAll asks for the lead of each group, and reports whether this host has them all.
func leadsAll(host *dragonboat.NodeHost, groups uint64) bool {
	leads := true
	for group := uint64(1); group <= groups; group++ {
		if leader, _, known, _ := host.GetLeaderID(group); !known || leader != firstReplica {
			leads = false
			// The next line asks again.
			_ = host.RequestLeaderTransfer(group, firstReplica)
		}
	}
	return leads
}

// load returns the latencies of all commands that the clients finish in this time.
func load(host *dragonboat.NodeHost, groups uint64, clients int, duration time.Duration) []time.Duration {
	end := time.Now().Add(duration)
	limit, cancel := context.WithDeadline(context.Background(), end.Add(timeout))
	defer cancel()
	latencies := make([][]time.Duration, clients)
	var running sync.WaitGroup
	for client := range latencies {
		running.Go(func() {
			for turn, began := uint64(client), time.Now(); began.Before(end); turn, began = turn+1, time.Now() {
				session := host.GetNoOPSession(1 + turn%groups)
				must(host.SyncPropose(limit, session, make([]byte, commandBytes)))
				latencies[client] = append(latencies[client], time.Since(began))
			}
		})
	}
	running.Wait()
	return slices.Concat(latencies...)
}

func main() {
	groups := flag.Uint64("groups", 1, "the number of groups")
	usesTan := flag.Bool("tan", false, "keep the logs in Tan instead of Pebble")
	isNarrow := flag.Bool("narrow", false, "use one worker of each kind and one Pebble, instead of 16")
	flag.Parse()
	if flag.NArg() < 3 {
		log.Fatal("usage: host [--tan] [--narrow] --groups N DIRECTORY ADDRESS PEER...")
	}
	settings := config.NodeHostConfig{NodeHostDir: flag.Arg(0), RaftAddress: flag.Arg(1), RTTMillisecond: 100}
	if *isNarrow {
		settings.Expert = config.GetDefaultExpertConfig()
		engine := &settings.Expert.Engine
		engine.ExecShards, engine.CommitShards, engine.ApplyShards, settings.Expert.LogDB.Shards = 1, 1, 1, 1
	}
	if *usesTan {
		settings.Expert.LogDBFactory = tan.Factory
	}
	peers := flag.Args()[2:]
	host := start(settings, peers, *groups)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var clients, milliseconds int
		must(fmt.Sscan(lines.Text(), &clients, &milliseconds))
		if settings.RaftAddress != peers[0] || !leadsAll(host, *groups) {
			fmt.Println("skipped")
			continue
		}
		began := time.Now()
		latencies := load(host, *groups, clients, time.Duration(milliseconds)*time.Millisecond)
		rate := float64(len(latencies)) / time.Since(began).Seconds()
		slices.Sort(latencies)
		fmt.Println(rate, latencies[len(latencies)/2].Microseconds())
	}
}
