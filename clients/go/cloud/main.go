// The rented hardware of benches/cloud.py: a block storage volume, or the network path to a member.
//
//	cloud volume -latency 1ms -iops 3000 -megabytes 125 DIRECTORY
//	cloud link -latency 500us -megabytes 600 LISTEN-ADDRESS MEMBER-ADDRESS
//
// Each prints one line when it is ready, and runs until its standard input is closed.
package main

import (
	"flag"
	"fmt"
	"io"
	"log"
	"os"
)

func main() {
	if len(os.Args) < 2 {
		log.Fatal("expected `volume` or `link`")
	}
	flags := flag.NewFlagSet(os.Args[1], flag.ExitOnError)
	latency := flags.Duration("latency", 0, "added to each request, or to each direction of a link")
	iops := flags.Int64("iops", 0, "requests per second; 0 is unlimited")
	megabytes := flags.Int64("megabytes", 100, "bandwidth per second")
	if err := flags.Parse(os.Args[2:]); err != nil || *megabytes <= 0 || *iops < 0 {
		log.Fatal("-megabytes must be positive, and -iops must not be negative")
	}
	limits := limits{latency: *latency, iops: *iops, bytesPerSecond: *megabytes * 1e6}

	var err error
	switch {
	case flags.Name() == "volume" && flags.NArg() == 1:
		err = mountVolume(flags.Arg(0), limits)
	case flags.Name() == "link" && flags.NArg() == 2:
		err = startLink(flags.Arg(0), flags.Arg(1), limits)
	default:
		err = fmt.Errorf("expected `volume DIRECTORY` or `link LISTEN-ADDRESS MEMBER-ADDRESS`")
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		log.Fatal(err)
	}
}
