package main

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync"

	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
)

// attempts counts what went wrong below the client's interface: every attempt of a call that ended with an error, whether gRPC
// or etcd's client repeated it, and every stream that had to be opened again.
type attempts struct {
	mutex  sync.Mutex
	failed map[string]int
}

type methodKey struct{}

func (a *attempts) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	return context.WithValue(ctx, methodKey{}, path.Base(info.FullMethodName))
}

func (a *attempts) HandleRPC(ctx context.Context, event stats.RPCStats) {
	if end, ok := event.(*stats.End); ok && end.Error != nil {
		a.mutex.Lock()
		defer a.mutex.Unlock()
		a.failed[fmt.Sprintf("%s: %.70s", ctx.Value(methodKey{}), status.Convert(end.Error).Message())]++
	}
}

func (a *attempts) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

func (a *attempts) HandleConn(context.Context, stats.ConnStats) {}

func (a *attempts) print() {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if len(a.failed) == 0 {
		fmt.Println("the client library repeated nothing")
	}
	for _, reason := range slices.Sorted(maps.Keys(a.failed)) {
		fmt.Printf("attempts that failed inside the client library: %d of %s\n", a.failed[reason], reason)
	}
}
