// Program applications uses a sharded store as Go programs do: through the packages rawkv and txnkv of TiKV's client.
// Every response is checked, and the first wrong one ends its part.
//
//	applications [-pd HOST:PORT] [-only PART] raw-v1|raw-v2|txn-v1|txn-v2…
//
// It expects a new cluster. Raw keys of API version 1 need one for themselves.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/log"
	"go.uber.org/zap/zapcore"
)

// patience limits the time of each part.
const patience = 60 * time.Second

// part is a check that uses only keys which begin with its name.
type part struct {
	name string
	run  func(context.Context, keys)
}

func main() {
	pd := flag.String("pd", os.Getenv("PD_ADDRS"), "the addresses of stores, separated by commas")
	only := flag.String("only", "", "run only this part")
	flag.Parse()
	log.SetLevel(zapcore.ErrorLevel)
	addresses := strings.Split(*pd, ",")
	passed, failed := 0, 0
	for _, mode := range flag.Args() {
		var parts []part
		if err := attempt(func(context.Context) { parts = connect(mode, addresses) }); err != nil {
			fmt.Printf("%s: cannot connect: %v\n", mode, err)
			failed++
		}
		for _, part := range parts {
			if *only != "" && *only != part.name {
				continue
			}
			began := time.Now()
			if err := attempt(func(ctx context.Context) { part.run(ctx, keys(part.name+"/")) }); err != nil {
				fmt.Printf("%s %s: WRONG: %v\n", mode, part.name, err)
				failed++
				continue
			}
			fmt.Printf("%s %s: ok, %.1f s\n", mode, part.name, time.Since(began).Seconds())
			passed++
		}
	}
	fmt.Printf("go: %d passed, %d failed\n", passed, failed)
	if failed > 0 || passed == 0 {
		os.Exit(1)
	}
}

func connect(mode string, addresses []string) []part {
	switch mode {
	case "raw-v1":
		return rawParts(addresses, kvrpcpb.APIVersion_V1)
	case "raw-v2":
		return rawParts(addresses, kvrpcpb.APIVersion_V2)
	case "txn-v1":
		return txnParts(addresses, kvrpcpb.APIVersion_V1)
	case "txn-v2":
		return txnParts(addresses, kvrpcpb.APIVersion_V2)
	}
	panic("the modes are raw-v1, raw-v2, txn-v1 and txn-v2")
}

// attempt returns the first failed check of a function as an error.
func attempt(run func(context.Context)) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	select {
	case err := <-background(func() { run(ctx) }):
		return err
	case <-ctx.Done():
		return fmt.Errorf("not finished after %v", patience)
	}
}

// background starts a function. The channel receives its first failed check, or nil.
func background(run func()) <-chan error {
	done := make(chan error, 1)
	go func() {
		defer func() {
			if failure := recover(); failure != nil {
				done <- fmt.Errorf("%v", failure)
			}
		}()
		run()
		done <- nil
	}()
	return done
}

// together runs a function several times at once, and waits for all of them.
func together(count int, run func(int)) {
	var running []<-chan error
	for i := range count {
		running = append(running, background(func() { run(i) }))
	}
	for _, done := range running {
		check(<-done)
	}
}

// eventually waits until a condition holds.
func eventually(ctx context.Context, holds func() bool) {
	for !holds() {
		check(ctx.Err())
		time.Sleep(50 * time.Millisecond)
	}
}

// keys makes the keys of one part.
type keys string

func (k keys) at(n int) []byte { return fmt.Appendf(nil, "%s%05d", k, n) }
func (k keys) start() []byte   { return []byte(k) }
func (k keys) end() []byte     { return []byte(k + "~") }

// span returns the keys with the numbers from `from` up to, but without, `to`.
func (k keys) span(from, to int) (all [][]byte) {
	for n := from; n < to; n++ {
		all = append(all, k.at(n))
	}
	return all
}

func check(err error) {
	if err != nil {
		fail("%v", err)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		fail("%v", err)
	}
	return value
}

func equal[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		fail("got %.300s, want %.300s", fmt.Sprint(got), fmt.Sprint(want))
	}
}

func expect(holds bool, format string, arguments ...any) {
	if !holds {
		fail(format, arguments...)
	}
}

// fail ends a part, and names the line that called the check.
func fail(format string, arguments ...any) {
	_, file, line, _ := runtime.Caller(2)
	panic(fmt.Sprintf("%s:%d: %s", filepath.Base(file), line, fmt.Sprintf(format, arguments...)))
}
