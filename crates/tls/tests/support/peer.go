// The other side of one TLS connection, for post_quantum.rs. It sends a greeting and ends.
//
//	peer listen|ADDRESS OFFER CERTIFICATE KEY
//
// With "listen" it prints its address and is the server. Otherwise it is a client of ADDRESS.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net"
	"os"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	address, offer := os.Args[1], os.Args[2]
	config := map[string]*tls.Config{
		"default":        {},
		"X25519MLKEM768": {CurvePreferences: []tls.CurveID{tls.X25519MLKEM768}},
		"X25519":         {CurvePreferences: []tls.CurveID{tls.X25519}},
		"P-256":          {CurvePreferences: []tls.CurveID{tls.CurveP256}},
		"TLS 1.2":        {CurvePreferences: []tls.CurveID{tls.X25519MLKEM768, tls.X25519}, MaxVersion: tls.VersionTLS12},
	}[offer]
	config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(os.Args[3], os.Args[4]))}
	config.RootCAs = x509.NewCertPool()
	config.RootCAs.AddCert(config.Certificates[0].Leaf)

	var connection net.Conn
	if address == "listen" {
		listener := must(tls.Listen("tcp", "127.0.0.1:0", config))
		fmt.Println(listener.Addr())
		connection = must(listener.Accept())
	} else {
		connection = must(tls.Dial("tcp", address, config))
	}
	must(io.WriteString(connection, "hello"))
	connection.Close()
}
