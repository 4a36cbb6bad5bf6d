// Prints certificate chains with the verdict of crypto/x509, for trust_store_test.cpp.
//
//	go run ./chains          one chain for each variation: the recorded sample
//	go run ./chains COUNT    random combinations of them, and certificates with a changed byte
package main

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	random "math/rand/v2"
	"os"
	"strconv"
	"strings"
	"time"
)

// Both sides verify at this time, so a recording does not expire.
var now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

const (
	leaf = iota
	middle
	root
)

type certificate struct {
	x509.Certificate
	key     crypto.Signer
	issuer  *certificate
	rewrite func(signed []byte) []byte // only for an issuer with an Ed25519 key
	der     []byte
}

type scenario struct {
	path               [3]*certificate
	presented, trusted []*certificate
	host               string // empty for a client
	bundle             func(pem string) string
	// skiff may refuse the chain although Go trusts it.
	stricter bool
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newCA(name string, issuer *certificate) *certificate {
	_, key, _ := ed25519.GenerateKey(nil)
	c := &certificate{key: key, issuer: issuer}
	c.Subject.CommonName, c.SerialNumber = name, big.NewInt(0x5151)
	c.NotBefore, c.NotAfter = now.Add(-time.Hour), now.Add(time.Hour)
	c.IsCA, c.BasicConstraintsValid = true, true
	if issuer == nil {
		c.issuer = c
	}
	return c
}

func newScenario() *scenario {
	r := newCA("root", nil)
	m := newCA("middle", r)
	l := newCA("hook.ns.svc", m)
	l.IsCA, l.DNSNames = false, []string{"hook.ns.svc"}
	return &scenario{path: [3]*certificate{l, m, r}, presented: []*certificate{l, m}, trusted: []*certificate{r},
		host: "hook.ns.svc", bundle: func(text string) string { return text }}
}

func (c *certificate) sign() (err error) {
	if c.der != nil {
		return nil
	}
	c.der, err = x509.CreateCertificate(rand.Reader, &c.Certificate, &c.issuer.Certificate, c.key.Public(), c.issuer.key)
	key, ok := c.issuer.key.(ed25519.PrivateKey)
	if err != nil || c.rewrite == nil || !ok {
		return err
	}
	var parts struct {
		Signed    asn1.RawValue
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}
	must(asn1.Unmarshal(c.der, &parts))
	parts.Signed.FullBytes, parts.Signed.Bytes = nil, c.rewrite(parts.Signed.Bytes)
	parts.Signature.Bytes = ed25519.Sign(key, must(asn1.Marshal(parts.Signed)))
	c.der, err = asn1.Marshal(parts)
	return err
}

func (s *scenario) verdict(bundle string) string {
	options := x509.VerifyOptions{DNSName: s.host, CurrentTime: now, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	if s.host == "" {
		options.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	options.Roots.AppendCertsFromPEM([]byte(bundle))
	for _, c := range s.presented[1:] {
		parsed, err := x509.ParseCertificate(c.der)
		if err != nil {
			return "refused"
		}
		options.Intermediates.AddCert(parsed)
	}
	parsed, err := x509.ParseCertificate(s.presented[0].der)
	if err == nil {
		_, err = parsed.Verify(options)
	}
	if err != nil {
		return "refused"
	} else if s.stricter {
		return "either"
	}
	return "trusted"
}

// Fails if Go cannot create one of the certificates.
func (s *scenario) line(name string) (string, error) {
	var chain []string
	var bundle string
	for i, c := range append(s.presented, s.trusted...) {
		if err := c.sign(); err != nil {
			return "", fmt.Errorf("%s: %w", name, err)
		}
		if i < len(s.presented) {
			chain = append(chain, base64.StdEncoding.EncodeToString(c.der))
		} else {
			bundle += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.der}))
		}
	}
	bundle = s.bundle(bundle)
	escaped := strings.NewReplacer("\n", "|", "\r", "^").Replace(bundle)
	return strings.Join([]string{name, s.verdict(bundle), s.host, strings.Join(chain, ","), escaped}, ";"), nil
}

func randomLine() (string, error) {
	s, name := newScenario(), ""
	for range 1 + random.IntN(3) {
		v, at := variations[random.IntN(len(variations))], random.IntN(3)
		v.apply(s, s.path[at])
		name += fmt.Sprintf("%s at %d, ", v.name, at)
	}
	if random.IntN(3) == 0 {
		s.stricter, name = true, name+"a changed byte"
		s.path[random.IntN(3)].rewrite = func(signed []byte) []byte {
			signed[random.IntN(len(signed))] ^= 1 << random.IntN(8)
			return signed
		}
	}
	return s.line(name)
}

func main() {
	for _, add := range []func(){paths, usages, hosts, constraints, policies, algorithms, encodings, bundles} {
		add()
	}
	if len(os.Args) == 1 {
		for _, v := range variations {
			s := newScenario()
			v.apply(s, s.path[v.at])
			fmt.Println(must(s.line(v.name)))
		}
		return
	}
	for left := must(strconv.Atoi(os.Args[1])); left > 0; {
		if line, err := randomLine(); err == nil {
			fmt.Println(line)
			left--
		}
	}
}
