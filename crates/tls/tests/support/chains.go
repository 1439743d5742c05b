// Generates certificate chains with random properties, and prints what Go's verifier says about each.
//
//	go run chains.go SEED COUNT
//
// Each line has the verdict, the purpose, the trusted certificates and the presented ones, in hexadecimal.
package main

import (
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"log"
	"math/big"
	"math/rand"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"
)

// The same time as in the Rust tests.
var now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

var random *rand.Rand

type issued struct {
	certificate *x509.Certificate
	key         ed25519.PrivateKey
}

func oneIn(n int) bool { return random.Intn(n) == 0 }

func pick[T any](choices ...T) T { return choices[random.Intn(len(choices))] }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func newKey() ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	random.Read(seed)
	return ed25519.NewKeyFromSeed(seed)
}

func network(text string) []*net.IPNet {
	_, parsed, err := net.ParseCIDR(text)
	return []*net.IPNet{must(parsed, err)}
}

func template(name string) *x509.Certificate {
	result := &x509.Certificate{
		SerialNumber: big.NewInt(random.Int63()),
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    now.AddDate(-1, 0, 0),
		NotAfter:     now.AddDate(1, 0, 0),
	}
	if oneIn(20) {
		result.NotAfter = now.Add(pick(-time.Second, 0))
	}
	if oneIn(20) {
		result.NotBefore = now.Add(pick(time.Second, 0))
	}
	for oneIn(5) {
		usage := pick(x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageAny, x509.ExtKeyUsageCodeSigning)
		result.ExtKeyUsage = append(result.ExtKeyUsage, usage)
	}
	if oneIn(30) {
		result.UnknownExtKeyUsage = []asn1.ObjectIdentifier{{1, 2, 3}}
	}
	if oneIn(20) {
		result.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 2, 4}, Critical: oneIn(2), Value: []byte{5, 0}}}
	}
	return result
}

func addNames(result *x509.Certificate) {
	for oneIn(2) {
		result.DNSNames = append(result.DNSNames, pick("a.example", "b.a.example", "B.A.Example", "*.a.example", "xa.example", "other.test"))
	}
	if oneIn(4) {
		result.IPAddresses = []net.IP{net.ParseIP(pick("10.0.0.1", "10.1.0.1", "fd00::1"))}
	}
	if oneIn(6) {
		result.EmailAddresses = []string{pick("u@a.example", "v@a.example", "u@b.a.example", "u@other.test")}
	}
	if oneIn(6) {
		result.URIs = []*url.URL{must(url.Parse(pick("spiffe://a.example/x", "https://b.a.example:1/", "https://10.0.0.1/", "urn:x:y")))}
	}
}

func addConstraint(result *x509.Certificate) {
	domain := []string{pick("a.example", ".a.example", "b.a.example", "A.EXAMPLE", "test")}
	mailbox := []string{pick("u@a.example", "a.example", ".a.example")}
	addresses := network(pick("10.0.0.0/16", "0.0.0.0/0", "fd00::/8"))
	pick(
		func() { result.PermittedDNSDomains = domain },
		func() { result.ExcludedDNSDomains = domain },
		func() { result.PermittedURIDomains = domain },
		func() { result.ExcludedURIDomains = domain },
		func() { result.PermittedEmailAddresses = mailbox },
		func() { result.ExcludedEmailAddresses = mailbox },
		func() { result.PermittedIPRanges = addresses },
		func() { result.ExcludedIPRanges = addresses },
	)()
}

func authority() *x509.Certificate {
	result := template("CA " + strconv.Itoa(random.Intn(6)))
	result.BasicConstraintsValid = !oneIn(25)
	result.IsCA = result.BasicConstraintsValid && !oneIn(25)
	if result.IsCA && oneIn(4) {
		result.MaxPathLen = random.Intn(3)
		result.MaxPathLenZero = result.MaxPathLen == 0
	}
	result.KeyUsage = x509.KeyUsageCertSign
	if oneIn(10) {
		result.KeyUsage = pick(0, x509.KeyUsageDigitalSignature)
	}
	for oneIn(3) {
		addConstraint(result)
	}
	if oneIn(6) {
		addNames(result)
	}
	return result
}

// Without an issuer, the certificate is self-signed. A few are signed by another key than that of their issuer.
func issue(subject *x509.Certificate, key ed25519.PrivateKey, issuer *issued) issued {
	parent, signer := *subject, key
	if issuer != nil {
		parent, signer = *issuer.certificate, issuer.key
	}
	if oneIn(40) {
		parent.PublicKey, signer = nil, newKey()
	}
	der := must(x509.CreateCertificate(random, subject, &parent, key.Public(), signer))
	return issued{must(x509.ParseCertificate(der)), key}
}

func describe(certificates []*x509.Certificate) (string, *x509.CertPool) {
	pool := x509.NewCertPool()
	var texts []string
	for _, certificate := range certificates {
		pool.AddCert(certificate)
		texts = append(texts, hex.EncodeToString(certificate.Raw))
	}
	return strings.Join(texts, ","), pool
}

func printCase() {
	root := issue(authority(), newKey(), nil)
	trusted := []*x509.Certificate{root.certificate}
	var sent []*x509.Certificate
	issuer := root
	for range random.Intn(4) {
		parent := issuer
		issuer = issue(authority(), newKey(), &parent)
		if oneIn(5) {
			// The same CA with other properties, which gives the verifier a choice of paths.
			twin := authority()
			twin.Subject = issuer.certificate.Subject
			sent = append(sent, issue(twin, issuer.key, pick(&parent, &root)).certificate)
		}
		if oneIn(12) {
			trusted = append(trusted, issuer.certificate)
		} else if !oneIn(25) {
			sent = append(sent, issuer.certificate)
		}
	}
	leafTemplate := template("client")
	addNames(leafTemplate)
	leaf := issue(leafTemplate, newKey(), &issuer).certificate
	if oneIn(25) {
		trusted = append(trusted, leaf)
	}
	if oneIn(25) {
		sent = append(sent, trusted[0])
		trusted[0] = issue(authority(), newKey(), nil).certificate
	}
	random.Shuffle(len(sent), func(i, j int) { sent[i], sent[j] = sent[j], sent[i] })

	purpose, usage := "client", x509.ExtKeyUsageClientAuth
	if oneIn(3) {
		purpose, usage = "server", x509.ExtKeyUsageServerAuth
	}
	trustedText, roots := describe(trusted)
	_, intermediates := describe(sent)
	presentedText, _ := describe(append([]*x509.Certificate{leaf}, sent...))
	options := x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage}}
	verdict := "accepted"
	if _, err := leaf.Verify(options); err != nil {
		verdict = err.Error()
	}
	fmt.Printf("%s\t%s\t%s\t%s\n", verdict, purpose, trustedText, presentedText)
}

func main() {
	random = rand.New(rand.NewSource(must(strconv.ParseInt(os.Args[1], 10, 64))))
	for range must(strconv.Atoi(os.Args[2])) {
		printCase()
	}
}
