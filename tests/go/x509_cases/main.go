// Prints certificate chains with the verdict of Go's crypto/x509, one JSON object a line.
// The argument selects them: rules, mutations or pkits.
package main

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

type cert = x509.Certificate

// The PKITS certificates are valid at this time.
var now = time.Date(2025, 6, 15, 12, 30, 30, 0, time.UTC)

// The names in a chain, leaf first.
var levels = []string{"leaf", "intermediate", "root"}

func main() {
	map[string]func(){"rules": rules, "mutations": mutations, "pkits": pkits}[os.Args[1]]()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// The last certificate of chain is the trusted one. Without a host, the leaf is a client's.
func emit(name, host string, chain ...[]byte) {
	line := map[string]any{"name": name, "host": host, "chain": chain, "now": now.Unix()}
	if err := verify(host, chain); err != nil {
		line["error"] = err.Error()
	}
	fmt.Printf("%s\n", must(json.Marshal(line)))
}

func verify(host string, chain [][]byte) error {
	options := x509.VerifyOptions{
		DNSName: host, CurrentTime: now, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
	}
	if host == "" {
		options.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	var leaf *cert
	for at, der := range chain {
		parsed, err := x509.ParseCertificate(der)
		switch {
		case err != nil:
			return errors.New("x509: malformed")
		case at == 0:
			leaf = parsed
		case at == len(chain)-1:
			options.Roots.AddCert(parsed)
		default:
			options.Intermediates.AddCert(parsed)
		}
	}
	// crypto/tls makes this check.
	if kind := leaf.PublicKeyAlgorithm; kind != x509.RSA && kind != x509.ECDSA && kind != x509.Ed25519 {
		return errors.New("unsupported public key")
	}
	_, err := leaf.Verify(options)
	return err
}

// A chain before it is signed.
type draft struct {
	certs [3]cert
	keys  [3]crypto.Signer
}

// The keys are fixed, so that every run has the same bytes.
func newDraft() (d draft) {
	for at, name := range levels {
		d.keys[at] = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(at)}, 32))
		d.certs[at] = cert{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name},
			NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(30, 0, 0),
			BasicConstraintsValid: true, IsCA: at > 0,
		}
	}
	d.certs[0].DNSNames = []string{"m.a.test", "*.w.a.test"}
	d.certs[0].IPAddresses = []net.IP{net.ParseIP("10.0.0.1"), net.ParseIP("fd00::1")}
	d.certs[0].EmailAddresses = []string{"me@a.test"}
	d.certs[0].URIs = []*url.URL{must(url.Parse("spiffe://u@a.test:1/p%20?q#f"))}
	return d
}

func (d draft) sign() (chain [][]byte) {
	for at := range levels {
		up := min(at+1, 2)
		chain = append(chain, must(x509.CreateCertificate(rand.Reader, &d.certs[at], &d.certs[up], d.keys[at].Public(), d.keys[up])))
	}
	return chain
}

// Adds the extension 2.5.29.number, with a value in hexadecimal.
func extension(number int, critical bool, value string) func(*cert) {
	return func(c *cert) {
		added := pkix.Extension{Id: []int{2, 5, 29, number}, Critical: critical, Value: must(hex.DecodeString(value))}
		c.ExtraExtensions = append(c.ExtraExtensions, added)
	}
}

func usages(list ...x509.ExtKeyUsage) func(*cert) { return func(c *cert) { c.ExtKeyUsage = list } }

func networks(texts string) (list []*net.IPNet) {
	for _, text := range strings.Fields(texts) {
		_, network, err := net.ParseCIDR(text)
		list = append(list, must(network, err))
	}
	return list
}

func changes() map[string]func(*cert) {
	all := map[string]func(*cert){
		"CA:TRUE":                       func(c *cert) { c.IsCA = true },
		"CA:FALSE":                      func(c *cert) { c.IsCA = false },
		"no basic constraints":          func(c *cert) { c.BasicConstraintsValid = false },
		"pathlen:0":                     func(c *cert) { c.IsCA, c.MaxPathLenZero = true, true },
		"only digitalSignature":         func(c *cert) { c.KeyUsage = x509.KeyUsageDigitalSignature },
		"only keyCertSign":              func(c *cert) { c.KeyUsage = x509.KeyUsageCertSign },
		"expired":                       func(c *cert) { c.NotAfter = now.Add(-time.Second) },
		"not yet valid":                 func(c *cert) { c.NotBefore = now.Add(time.Second) },
		"valid only now":                func(c *cert) { c.NotBefore, c.NotAfter = now, now },
		"empty subject":                 func(c *cert) { c.Subject = pkix.Name{} },
		"serial 0":                      func(c *cert) { c.SerialNumber = big.NewInt(0) },
		"anyExtendedKeyUsage":           usages(x509.ExtKeyUsageAny),
		"serverAuth":                    usages(x509.ExtKeyUsageServerAuth),
		"clientAuth":                    usages(x509.ExtKeyUsageClientAuth),
		"codeSigning":                   usages(x509.ExtKeyUsageCodeSigning),
		"empty extended key usage":      extension(37, true, "3000"),
		"critical policies":             extension(32, true, "3006300406022a03"),
		"requires a policy":             extension(36, true, "3003800100"),
		"unknown extension":             extension(99, false, "0500"),
		"unknown critical extension":    extension(99, true, "0500"),
		"critical key identifier":       extension(14, true, "040101"),
		"critical unknown name":         extension(17, true, "300488022a03"),
		"directory constraint":          extension(30, false, "3008a0063004a4023000"),
		"critical directory constraint": extension(30, true, "3008a0063004a4023000"),
	}
	for _, name := range []string{"", "A.test", ".a.test", "b.test", "est", "x.w.a.test", "me@A.test", "ME@a.test", `"me"@a.test`} {
		list := []string{name}
		all["permits DNS "+name] = func(c *cert) { c.PermittedDNSDomains = list }
		all["excludes DNS "+name] = func(c *cert) { c.ExcludedDNSDomains = list }
		all["permits email "+name] = func(c *cert) { c.PermittedEmailAddresses = list }
		all["excludes email "+name] = func(c *cert) { c.ExcludedEmailAddresses = list }
		all["permits URI "+name] = func(c *cert) { c.PermittedURIDomains = list }
		all["excludes URI "+name] = func(c *cert) { c.ExcludedURIDomains = list }
	}
	for _, text := range []string{"10.0.0.0/8", "10.0.0.0/31 fd00::/8", "10.0.0.2/31", "::/0"} {
		all["permits "+text] = func(c *cert) { c.PermittedIPRanges = networks(text) }
		all["excludes "+text] = func(c *cert) { c.ExcludedIPRanges = networks(text) }
	}
	return all
}

func rules() {
	for name, change := range changes() {
		for at, level := range levels {
			d := newDraft()
			change(&d.certs[at])
			chain := d.sign()
			for _, host := range []string{"", "m.a.test"} {
				emit(level+": "+name, host, chain...)
				if at < 2 {
					emit("trusted "+level+": "+name, host, chain[0], chain[at])
				}
			}
		}
	}
	d := newDraft()
	chain := d.sign()
	emit("missing intermediate", "", chain[0], chain[2])
	emit("unordered and repeated", "", chain[0], chain[2], chain[0], chain[1], chain[2])
	emit("trailing data", "", append(slices.Clone(chain[0]), 0), chain[1], chain[2])
	d.keys[1], d.keys[2] = d.keys[2], d.keys[1]
	other := d.sign()
	emit("presents its own root", "", chain[0], chain[1], chain[2], other[2])
	emit("one wrong issuer repeated", "", slices.Concat(chain[:1], slices.Repeat(other[1:2], 99), chain[1:])...)
	var wrong [][]byte
	for serial := range int64(99) {
		d.certs[1].SerialNumber = big.NewInt(serial)
		wrong = append(wrong, d.sign()[1])
	}
	for _, count := range []int{98, 99} {
		emit(fmt.Sprint(count, " wrong issuers"), "", slices.Concat(chain[:1], wrong[:count], chain[1:])...)
	}
	hostnames()
	algorithms()
}

func hostnames() {
	names := strings.Fields("leaf a.test A.TEST. m.a.test n.m.a.test *.a.test *.test * m*.a.test _m.a.test -m.a.test .a.test . 10.0.0.1 [fd00::1] ::ffff:10.0.0.1 10.0.0.2")
	for _, name := range append(names, "") {
		d := newDraft()
		leaf := &d.certs[0]
		leaf.DNSNames = strings.Fields(name)
		if name == "" {
			leaf.IPAddresses, leaf.EmailAddresses, leaf.URIs = nil, nil, nil
		}
		chain := d.sign()
		for _, host := range names {
			emit("DNS name "+name, host, chain...)
		}
	}
}

func algorithms() {
	check := func(name string, key crypto.Signer, list ...x509.SignatureAlgorithm) {
		for _, algorithm := range list {
			d := newDraft()
			d.keys[1], d.certs[0].SignatureAlgorithm = key, algorithm
			chain := d.sign()
			emit(fmt.Sprint(name, algorithm), "", chain...)
			chain[0][len(chain[0])-1] ^= 1
			emit(fmt.Sprint("wrong signature, ", name, algorithm), "", chain...)
		}
	}
	check("Ed25519 ", newDraft().keys[1], x509.PureEd25519)
	check("RSA-1024 ", must(rsa.GenerateKey(rand.Reader, 1024)), x509.SHA256WithRSA, x509.SHA512WithRSA)
	check("RSA-2048 ", must(rsa.GenerateKey(rand.Reader, 2048)), x509.SHA1WithRSA, x509.SHA256WithRSA, x509.SHA384WithRSA,
		x509.SHA512WithRSA, x509.SHA256WithRSAPSS, x509.SHA384WithRSAPSS, x509.SHA512WithRSAPSS)
	for _, curve := range []elliptic.Curve{elliptic.P256(), elliptic.P384(), elliptic.P521()} {
		check(curve.Params().Name+" ", must(ecdsa.GenerateKey(curve, rand.Reader)),
			x509.ECDSAWithSHA1, x509.ECDSAWithSHA256, x509.ECDSAWithSHA384, x509.ECDSAWithSHA512)
	}
}

// Changes each signed byte of a chain that has all known extensions, and signs it again.
func mutations() {
	d := newDraft()
	leaf, ca := &d.certs[0], &d.certs[1]
	d.keys[0] = must(ecdsa.ParseRawPrivateKey(elliptic.P256(), bytes.Repeat([]byte{1}, 32)))
	leaf.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	leaf.CRLDistributionPoints, leaf.OCSPServer, leaf.AuthorityKeyId = []string{"c"}, []string{"o"}, []byte{1}
	leaf.Subject.ExtraNames = []pkix.AttributeTypeAndValue{
		{Type: []int{2, 5, 4, 10}, Value: asn1.RawValue{Tag: asn1.TagBMPString, Bytes: []byte{0x58, 1}}},
		{Type: []int{2, 5, 4, 11}, Value: "é"},
	}
	extension(32, true, "3006300406022a04")(leaf)
	extension(32, true, "3006300406022a03")(ca)
	extension(33, true, "300a300806022a0306022a04")(ca)
	extension(36, true, "3006800100810100")(ca)
	extension(54, true, "020100")(ca)
	ca.KeyUsage, ca.PermittedDNSDomainsCritical, d.certs[2].MaxPathLen = x509.KeyUsageCertSign, true, 1
	ca.PermittedDNSDomains, ca.ExcludedDNSDomains = []string{"a.test"}, []string{"l.a.test"}
	ca.PermittedEmailAddresses, ca.PermittedURIDomains = []string{"a.test", "x@b"}, []string{"test"}
	ca.PermittedIPRanges = networks("10.0.0.0/8 fd00::/8")
	original := d.sign()
	for level, der := range original {
		body := must(x509.ParseCertificate(der)).RawTBSCertificate
		start := bytes.Index(der, body)
		for at, old := range body {
			for _, value := range []byte{0, old ^ 1, old ^ 0x20, old ^ 0x80} {
				chain, changed := slices.Clone(original), slices.Clone(der)
				chain[level], changed[start+at] = changed, value
				signature := must(d.keys[min(level+1, 2)].Sign(nil, changed[start:][:len(body)], crypto.Hash(0)))
				copy(changed[len(changed)-len(signature):], signature)
				emit(fmt.Sprintf("%s: byte %d is %#x, not %#x", levels[level], at, value, old), "", chain...)
			}
		}
	}
}

// NIST's path validation suite. Prints nothing if Go is installed without its test data.
func pkits() {
	directory := filepath.Join(runtime.GOROOT(), "src/crypto/x509/testdata/nist-pkits")
	text, err := os.ReadFile(filepath.Join(directory, "vectors.json"))
	if os.IsNotExist(err) {
		return
	}
	var vectors []struct {
		Name     string
		CertPath []string
	}
	must(0, json.Unmarshal(must(text, err), &vectors))
	for _, vector := range vectors {
		var chain [][]byte
		for _, file := range slices.Backward(vector.CertPath) {
			chain = append(chain, must(os.ReadFile(filepath.Join(directory, "certs", file))))
		}
		emit(vector.Name, "", chain...)
	}
}
