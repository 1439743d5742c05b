// The load generator of benches/kubernetes.py. It runs one phase against a kube-apiserver, and prints a line of JSON.
//
// It speaks protobuf, as Kubernetes' own components do, but does not decode objects, so it needs little CPU time.
package main

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

var (
	server  = flag.String("server", "", "URL of the API server")
	caFile  = flag.String("ca", "", "file with the certificate of the API server's CA")
	phase   = flag.String("phase", "create", "create, update or list")
	objects = flag.Int("objects", 50_000, "number of ConfigMaps")
	size    = flag.Int("size", 2048, "bytes of data in each")
	clients = flag.Int("clients", 16, "concurrent writers")
	rate    = flag.Int("rate", 0, "most writes per second; 0 is unlimited")
	lists   = flag.Int("lists", 5, "number of complete lists")
)

const (
	collection = "/api/v1/namespaces/default/configmaps"
	mediaType  = "application/vnd.kubernetes.protobuf"
	magic      = "k8s\x00"
	pageSize   = 500
)

// Field numbers in Kubernetes' messages.
const (
	envelopeType, envelopeObject  = 1, 2
	typeVersion, typeKind         = 1, 2
	objectMetadata, configMapData = 1, 2
	metadataName                  = 1
	entryKey, entryValue          = 1, 2
	listMetadata, listItems       = 1, 2
	listVersion, listContinue     = 2, 3
	eventType                     = 1
)

var client http.Client

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func field(number protowire.Number, parts ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), slices.Concat(parts...))
}

// find returns the last length-delimited field with this number, and how many of them the message has.
func find(message []byte, wanted protowire.Number) (content []byte, count int) {
	for len(message) > 0 {
		number, _, length := protowire.ConsumeField(message)
		check(protowire.ParseError(length))
		if number == wanted {
			content, _ = protowire.ConsumeBytes(message[protowire.SizeTag(number):])
			count++
		}
		message = message[length:]
	}
	return content, count
}

func configMap(name string, data []byte) []byte {
	return slices.Concat([]byte(magic),
		field(envelopeType, field(typeVersion, []byte("v1")), field(typeKind, []byte("ConfigMap"))),
		field(envelopeObject,
			field(objectMetadata, field(metadataName, []byte(name))),
			field(configMapData, field(entryKey, []byte("data")), field(entryValue, data))))
}

func send(method, suffix string, body []byte) io.ReadCloser {
	request, err := http.NewRequest(method, *server+collection+suffix, bytes.NewReader(body))
	check(err)
	request.Header.Set("Authorization", "Bearer "+os.Getenv("TOKEN"))
	request.Header.Set("Accept", mediaType)
	request.Header.Set("Content-Type", mediaType)
	response, err := client.Do(request)
	check(err)
	if response.StatusCode >= http.StatusMultipleChoices {
		text, _ := io.ReadAll(response.Body)
		log.Fatalf("%s %s: %s: %q", method, request.URL, response.Status, text)
	}
	return response.Body
}

// call reads the whole response into the buffer, and returns the latency.
func call(method, suffix string, body []byte, buffer *bytes.Buffer) time.Duration {
	began := time.Now()
	response := send(method, suffix, body)
	defer response.Close()
	buffer.Reset()
	_, err := buffer.ReadFrom(response)
	check(err)
	return time.Since(began)
}

// parseList returns one field of a list's metadata, and the number of items.
func parseList(response []byte, number protowire.Number) (string, int) {
	list, _ := find(response[len(magic):], envelopeObject)
	metadata, _ := find(list, listMetadata)
	value, _ := find(metadata, number)
	_, items := find(list, listItems)
	return string(value), items
}

// watch returns after one event of this type for each object.
func watch(stream io.Reader, expected string) {
	reader := bufio.NewReaderSize(stream, 1<<16)
	for range *objects {
		var length uint32
		check(binary.Read(reader, binary.BigEndian, &length))
		event := make([]byte, length)
		_, err := io.ReadFull(reader, event)
		check(err)
		if kind, _ := find(event, eventType); string(kind) != expected {
			log.Fatalf("expected an event of type %s: %q", expected, event)
		}
	}
}

// write creates or replaces every object, and waits until a watch has seen all of the changes.
func write(method, expectedEvent string) []time.Duration {
	var first bytes.Buffer
	call(http.MethodGet, "?limit=1", nil, &first)
	version, _ := parseList(first.Bytes(), listVersion)
	events := send(http.MethodGet, "?watch=1&resourceVersion="+version, nil)
	defer events.Close()
	var group sync.WaitGroup
	group.Go(func() { watch(events, expectedEvent) })

	var data []byte
	for len(data) < *size {
		data = append(data, rand.Text()...)
	}
	latencies := make([]time.Duration, *objects)
	began := time.Now()
	var taken atomic.Int64
	for range *clients {
		group.Go(func() {
			var buffer bytes.Buffer
			for number := taken.Add(1) - 1; number < int64(*objects); number = taken.Add(1) - 1 {
				if *rate > 0 {
					time.Sleep(time.Until(began.Add(time.Duration(number) * time.Second / time.Duration(*rate))))
				}
				// An odd factor permutes the numbers, so that the keys are not written in their order.
				name := fmt.Sprintf("object-%08x", uint32(number)*0x9e3779b1)
				suffix := ""
				if method == http.MethodPut {
					suffix = "/" + name
				}
				latencies[number] = call(method, suffix, configMap(name, data[:*size]), &buffer)
			}
		})
	}
	group.Wait()
	return latencies
}

// list reads all objects in pages, as kubectl does.
func list() (latencies []time.Duration) {
	var buffer bytes.Buffer
	token := ""
	found := 0
	for {
		query := fmt.Sprintf("?limit=%d&continue=%s", pageSize, url.QueryEscape(token))
		latencies = append(latencies, call(http.MethodGet, query, nil, &buffer))
		var items int
		token, items = parseList(buffer.Bytes(), listContinue)
		found += items
		if token == "" {
			break
		}
	}
	if found != *objects {
		log.Fatalf("the list has %d objects instead of %d", found, *objects)
	}
	return latencies
}

func main() {
	flag.Parse()
	certificate, err := os.ReadFile(*caFile)
	check(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificate)
	client.Timeout = 30 * time.Minute
	client.Transport = &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: *clients, DisableCompression: true,
	}
	var latencies []time.Duration
	switch *phase {
	case "create":
		latencies = write(http.MethodPost, "ADDED")
	case "update":
		latencies = write(http.MethodPut, "MODIFIED")
	case "list":
		for range *lists {
			latencies = append(latencies, list()...)
		}
	default:
		log.Fatalf("unknown phase %q", *phase)
	}
	slices.Sort(latencies)
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{"p99_seconds": latencies[len(latencies)*99/100].Seconds()}))
}
