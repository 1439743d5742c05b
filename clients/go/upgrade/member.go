package main

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// member is one member's settings, and its process while it runs.
type member struct {
	name, clientURL, peerURL, dataDir, logFile string

	build   build
	process *exec.Cmd
	ended   chan struct{}
	// logStart is the length that the log had at the last start.
	logStart int
}

// freeURLs finds ports below those that outgoing connections take.
func freeURLs(count int) (urls []string) {
	for len(urls) < count {
		listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", 10000+rand.IntN(15000)))
		if err == nil {
			defer listener.Close()
			urls = append(urls, "http://"+listener.Addr().String())
		}
	}
	return urls
}

// spawn starts the member's process and does not wait for it.
func (m *member) spawn(b build, flags ...string) {
	log := must(os.OpenFile(m.logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	defer log.Close()
	if b.holdsLevel {
		flags = append(flags, "--hold-feature-level")
	}
	process := exec.Command(b.path, append([]string{
		"server", "--name", m.name, "--data-dir", m.dataDir,
		"--listen-client-urls", m.clientURL, "--advertise-client-urls", m.clientURL,
		"--listen-peer-urls", m.peerURL, "--initial-advertise-peer-urls", m.peerURL,
		"--snapshot-catchup-entries=10", "--bcrypt-cost=4",
	}, flags...)...)
	process.Stdout, process.Stderr = log, log
	logStart := int(must(log.Stat()).Size())
	fine(process.Start())
	ended := make(chan struct{})
	m.build, m.process, m.ended, m.logStart = b, process, ended, logStart
	go func() {
		_ = process.Wait() // the status is read from ProcessState
		close(ended)
	}()
}

func (m *member) runs() bool {
	if m.process == nil {
		return false
	}
	select {
	case <-m.ended:
		return false
	default:
		return true
	}
}

// ready waits until the member has a leader and can read.
func (m *member) ready() {
	client := http.Client{Timeout: 5 * time.Second}
	until(m.name+" is ready", func() bool {
		holds(m.runs(), "%s has ended: %s", m.name, m.lastLine())
		response, err := client.Get(m.clientURL + "/readyz")
		if err != nil {
			return false
		}
		defer response.Body.Close()
		return response.StatusCode == http.StatusOK && m.logged("ready to serve client requests")
	})
}

// exitCode waits for the end of the process.
func (m *member) exitCode() int {
	until(m.name+" has ended", func() bool { return !m.runs() })
	return m.process.ProcessState.ExitCode()
}

// stop ends the member as a service manager does.
func (m *member) stop() {
	fine(m.process.Process.Signal(syscall.SIGTERM))
	code := m.exitCode()
	holds(code == 0, "%s has ended with status %d: %s", m.name, code, m.lastLine())
}

// log returns what the member has logged since its last start.
func (m *member) log() string { return string(must(os.ReadFile(m.logFile))[m.logStart:]) }

func (m *member) logged(text string) bool { return strings.Contains(m.log(), text) }

func (m *member) lastLine() string {
	log := strings.TrimSpace(m.log())
	return log[strings.LastIndexByte(log, '\n')+1:]
}
