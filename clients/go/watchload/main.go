// The load generator of benches/watchers.py: a client whose watches fall behind and catch up.
//
// It prints one line when the measurement begins, and a line of JSON when every watch has all of its events.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

var (
	endpoint  = flag.String("endpoint", "", "host and port of a member")
	mode      = flag.String("mode", "history", "history, stalled or overloaded")
	watches   = flag.Int("watches", 1000, "number of watches")
	streams   = flag.Int("streams", 1, "number of streams, all on one connection")
	puts      = flag.Int("puts", 1000, "number of puts")
	disjoint  = flag.Bool("disjoint", false, "each watch has its own key; otherwise every watch sees every put")
	rate      = flag.Int("rate", 0, "most puts per second; 0 is unlimited")
	valueSize = flag.Int("value-size", 256, "bytes of a value")
)

const writers = 64

// Each run has keys of its own.
var prefix = fmt.Sprintf("watch/%x/", time.Now().UnixNano())

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect() *grpc.ClientConn {
	connection, err := grpc.NewClient(*endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	check(err)
	return connection
}

func key(number int) []byte {
	return fmt.Appendf(nil, "%s%06d", prefix, number%*watches)
}

func write(ctx context.Context, kv pb.KVClient) {
	value := make([]byte, *valueSize)
	began := time.Now()
	var group sync.WaitGroup
	for writer := range writers {
		group.Go(func() {
			for number := writer; number < *puts; number += writers {
				if *rate > 0 {
					time.Sleep(time.Until(began.Add(time.Duration(number) * time.Second / time.Duration(*rate))))
				}
				_, err := kv.Put(ctx, &pb.PutRequest{Key: key(number), Value: value})
				check(err)
			}
		})
	}
	group.Wait()
}

// create requests the watches of one stream. A start revision of zero means the next revision.
func create(stream pb.Watch_WatchClient, index int, start int64) {
	for number := index; number < *watches; number += *streams {
		request := &pb.WatchCreateRequest{Key: key(number), StartRevision: start}
		if !*disjoint {
			request.Key = []byte(prefix)
			request.RangeEnd = []byte(prefix + "\xff")
		}
		check(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}))
	}
}

func receive(stream pb.Watch_WatchClient) *pb.WatchResponse {
	response, err := stream.Recv()
	check(err)
	if response.Canceled {
		log.Fatalf("a watch was canceled: %v", response)
	}
	return response
}

// read receives this many events, checks their order, and returns the number of messages that had events.
func read(stream pb.Watch_WatchClient, events int) (messages int64) {
	last := map[int64]int64{}
	for events > 0 {
		response := receive(stream)
		revision := last[response.WatchId]
		for _, event := range response.Events {
			if event.Kv.ModRevision <= revision {
				log.Fatalf("watch %d received revision %d after %d", response.WatchId, event.Kv.ModRevision, revision)
			}
			revision = event.Kv.ModRevision
		}
		last[response.WatchId] = revision
		events -= len(response.Events)
		if len(response.Events) > 0 {
			messages++
		}
	}
	return messages
}

func main() {
	flag.Parse()
	if *watches%*streams != 0 || *disjoint && *puts%*watches != 0 {
		log.Fatal("-watches must be a multiple of -streams, and with -disjoint, -puts must be a multiple of -watches")
	}
	events := *puts
	if !*disjoint {
		events *= *watches
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	// The writers have their own connection, so that unread events do not slow them down.
	kv := pb.NewKVClient(connect())
	before, err := kv.Range(ctx, &pb.RangeRequest{Key: key(0)})
	check(err)

	watcher := pb.NewWatchClient(connect())
	opened := make([]pb.Watch_WatchClient, *streams)
	for index := range opened {
		opened[index], err = watcher.Watch(ctx)
		check(err)
		if *mode != "history" {
			go create(opened[index], index, 0)
			for range *watches / *streams {
				receive(opened[index])
			}
		}
	}
	if *mode == "overloaded" {
		go write(ctx, kv)
	} else {
		write(ctx, kv)
	}

	fmt.Println("measuring")
	began := time.Now()
	var messages atomic.Int64
	var group sync.WaitGroup
	for index, stream := range opened {
		if *mode == "history" {
			go create(stream, index, before.Header.Revision+1)
		}
		group.Go(func() { messages.Add(read(stream, events / *streams)) })
	}
	group.Wait()
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"seconds": time.Since(began).Seconds(), "events": events, "messages": messages.Load(),
	}))
}
