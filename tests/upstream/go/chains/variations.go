package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"
)

// A change to a valid path of three certificates. The sample applies it to the one at `at`.
type variation struct {
	name  string
	at    int
	apply func(s *scenario, c *certificate)
}

var variations []variation

func vary(name string, at int, apply func(s *scenario, c *certificate)) {
	variations = append(variations, variation{name, at, apply})
}

func varyEach(name string, apply func(s *scenario, c *certificate)) {
	for at, place := range []string{"leaf", "intermediate", "root"} {
		vary(place+": "+name, at, apply)
	}
}

// Adds the extension 2.5.29.NUMBER, with a value in hexadecimal.
func (c *certificate) extend(number int, critical bool, value string) {
	id := asn1.ObjectIdentifier{2, 5, 29, number}
	c.ExtraExtensions = append(c.ExtraExtensions, pkix.Extension{Id: id, Critical: critical, Value: must(hex.DecodeString(value))})
}

func paths() {
	vary("unchanged", leaf, func(*scenario, *certificate) {})
	vary("as from knative.dev/pkg", leaf, func(s *scenario, _ *certificate) {
		server, ca := s.path[leaf], s.path[root]
		for _, c := range []*certificate{server, ca} {
			c.Subject = pkix.Name{Organization: []string{"knative.dev"}, CommonName: "hook.ns.svc"}
			c.DNSNames = []string{"hook", "hook.ns", "hook.ns.svc", "hook.ns.svc.cluster.local"}
			c.key, c.issuer = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), ca
			c.KeyUsage, c.ExtKeyUsage = x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		}
		ca.KeyUsage |= x509.KeyUsageCertSign
		ca.ExtKeyUsage = append(ca.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
		s.presented = s.presented[:1]
	})
	for _, name := range []string{"same", ""} {
		vary(fmt.Sprintf("all subjects are %q", name), leaf, func(s *scenario, _ *certificate) {
			for _, c := range s.path {
				c.Subject = pkix.Name{CommonName: name}
			}
		})
	}
	varyEach("pinned", func(s *scenario, c *certificate) { s.trusted = []*certificate{c} })
	varyEach("expired", func(_ *scenario, c *certificate) { c.NotAfter = now.Add(-time.Second) })
	varyEach("not yet valid", func(_ *scenario, c *certificate) { c.NotBefore = now.Add(time.Second) })
	varyEach("signed by a stranger", func(_ *scenario, c *certificate) { c.issuer = newCA(c.issuer.Subject.CommonName, nil) })
	varyEach("not a CA", func(_ *scenario, c *certificate) { c.IsCA = false })
	varyEach("no basic constraints", func(_ *scenario, c *certificate) { c.BasicConstraintsValid, c.KeyUsage = false, x509.KeyUsageCertSign })
	vary("valid for an instant", leaf, func(_ *scenario, c *certificate) { c.NotBefore, c.NotAfter = now, now })
	vary("valid from year 1 to 9999", root, func(_ *scenario, c *certificate) { c.NotBefore, c.NotAfter = time.Time{}, now.AddDate(7969, 0, 0) })
	vary("path length 0", root, func(_ *scenario, c *certificate) { c.MaxPathLenZero = true })
	vary("path length 1", root, func(_ *scenario, c *certificate) { c.MaxPathLen = 1 })
	vary("wrong authority key ID", leaf, func(_ *scenario, c *certificate) { c.AuthorityKeyId = []byte{1} })
	vary("the issuer's subject and key", middle, func(_ *scenario, c *certificate) { c.Subject, c.key = c.issuer.Subject, c.issuer.key })
	vary("issuer in upper case", leaf, func(_ *scenario, c *certificate) {
		other := *c.issuer
		other.Subject.CommonName, c.issuer = strings.ToUpper(other.Subject.CommonName), &other
	})
	vary("no intermediate", leaf, func(s *scenario, _ *certificate) { s.presented = s.presented[:1] })
	vary("out of order", root, func(s *scenario, c *certificate) { s.presented = slices.Insert(s.presented, 1, c, newCA("other", nil)) })
	vary("the peer's own root", root, func(s *scenario, c *certificate) {
		s.presented, s.trusted = append(s.presented, c), []*certificate{newCA("root", nil)}
	})
	vary("another root of that name first", root, func(s *scenario, c *certificate) {
		s.trusted = slices.Insert(s.trusted, 0, newCA(c.Subject.CommonName, nil))
	})
	for i, spoil := range []func(*certificate){
		func(c *certificate) { c.issuer = newCA("other", nil) },
		func(c *certificate) { c.NotAfter = c.NotBefore },
		func(c *certificate) { c.PermittedDNSDomains = []string{"other"} },
	} {
		vary(fmt.Sprint("an unusable copy first ", i), middle, func(s *scenario, c *certificate) {
			other := *c
			spoil(&other)
			s.presented = slices.Insert(s.presented, 1, &other)
		})
	}
	vary("too many paths before the valid one", middle, func(s *scenario, c *certificate) {
		for i := range 5 {
			other := *c
			other.issuer, other.MaxPathLen, other.DNSNames = c, 9, []string{fmt.Sprint("n", i)}
			s.presented = slices.Insert(s.presented, 1, &other)
		}
		c.MaxPathLenZero = true
	})
}

func usages() {
	varyEach("only keyCertSign", func(_ *scenario, c *certificate) { c.KeyUsage = x509.KeyUsageCertSign })
	varyEach("only digitalSignature", func(_ *scenario, c *certificate) { c.KeyUsage = x509.KeyUsageDigitalSignature })
	varyEach("only for clients", func(_ *scenario, c *certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} })
	vary("empty key usage", root, func(_ *scenario, c *certificate) { c.extend(15, true, "030100") })
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageAny, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageNetscapeServerGatedCrypto} {
		for _, host := range []string{"hook.ns.svc", ""} {
			vary(fmt.Sprint("pinned for ", usage), leaf, func(s *scenario, c *certificate) {
				s.host, s.trusted, c.ExtKeyUsage = host, []*certificate{c}, []x509.ExtKeyUsage{usage}
			})
		}
	}
}

// The form of `name` gives its type.
func (c *certificate) addName(name string) {
	if ip := net.ParseIP(name); ip != nil {
		c.IPAddresses = append(c.IPAddresses, ip)
	} else if strings.Contains(name, ":") {
		c.URIs = append(c.URIs, &url.URL{Opaque: name})
	} else if strings.Contains(name, "@") {
		c.EmailAddresses = append(c.EmailAddresses, name)
	} else {
		c.DNSNames = append(c.DNSNames, name)
	}
}

func hosts() {
	vary("only a common name", leaf, func(_ *scenario, c *certificate) { c.DNSNames = nil })
	vary("an address as a DNS name", leaf, func(s *scenario, c *certificate) { s.host, c.DNSNames = "10.0.0.1", []string{"10.0.0.1"} })
	for _, pair := range strings.Fields(`A.b=a.B a.b=a.b. a.b.=a.b a.b.=a.b. a.b=.b *.b=a.b *.b=b *.c=a.b.c *=a a*.b.c=ab.b.c a.*.c=a.b.c
		*.b_b.c=a_a.b_b.c *.b.c=-a.b.c 10.0.0.1=10.0.0.1 10.0.0.1=10.0.0.2 10.0.0.1=::ffff:10.0.0.1 fd00::1=fd00:0::1
		spiffe://a..b/c=hook.ns.svc https://a:b=hook.ns.svc https://a/%z=hook.ns.svc https://[::1]:1/=hook.ns.svc`) {
		name, host, _ := strings.Cut(pair, "=")
		vary("the name "+name, leaf, func(s *scenario, _ *certificate) { s.host = host; s.path[leaf].addName(name) })
	}
}

func constraints() {
	for _, row := range strings.Fields(`dns,b.c,a.B.c dns,b.c,ab.c dns,.b.c,b.c dns,a.b.c,*.b.c dns,,a dns,b.c,a..b.c dns,b.,10.0.0.1
		ip,10.0.0.0/9,10.1.0.1 ip,10.0.0.0/9,10.128.0.1 ip,::/0,10.0.0.1 ip,10.0.0.0/8,a.b
		email,b.c,x@a.b.c email,x@b.c,x@B.c email,x@b.c,X@b.c uri,b.c,spiffe://u@a.b.c:1/d uri,b.c,urn:a uri,b.c,https://10.0.0.1`) {
		parts := strings.Split(row, ",")
		for i, verb := range []string{"permits ", "excludes "} {
			vary(verb+row, middle+i, func(s *scenario, c *certificate) {
				s.host, s.path[leaf].DNSNames = "", nil
				s.path[leaf].addName(parts[2])
				if _, network, err := net.ParseCIDR(parts[1]); err == nil {
					*[]*[]*net.IPNet{&c.PermittedIPRanges, &c.ExcludedIPRanges}[i] = []*net.IPNet{network}
					return
				}
				list := map[string][2]*[]string{
					"dns":   {&c.PermittedDNSDomains, &c.ExcludedDNSDomains},
					"email": {&c.PermittedEmailAddresses, &c.ExcludedEmailAddresses},
					"uri":   {&c.PermittedURIDomains, &c.ExcludedURIDomains},
				}[parts[0]][i]
				*list = append(*list, parts[1])
			})
		}
	}
	varyEach("a name that the root does not permit", func(s *scenario, c *certificate) {
		s.path[root].PermittedDNSDomains = []string{"svc"}
		c.addName("other")
	})
	for _, critical := range []bool{false, true} {
		vary(fmt.Sprint("permits only CN=x, critical ", critical), root, func(_ *scenario, c *certificate) {
			c.extend(30, critical, "3014a0123010a40e300c310a300806035504030c0178")
		})
	}
}

func policies() {
	const one, two, anyPolicy = "3006300406022a01", "3006300406022a02", "300830060604551d2000"
	varyEach("requires a policy", func(_ *scenario, c *certificate) { c.extend(36, true, "3003800100") })
	for i, row := range [][3]string{{one, one}, {one, two}, {anyPolicy, two}, {one, anyPolicy}, {one, two, "300a300806022a0106022a02"}} {
		vary(fmt.Sprint("required policies ", i), middle, func(s *scenario, _ *certificate) {
			s.path[middle].extend(36, true, "3003800100")
			s.path[middle].extend(32, true, row[0])
			s.path[leaf].extend(32, false, row[1])
			if row[2] != "" {
				s.path[middle].extend(33, true, row[2])
			}
		})
	}
	vary("inhibits anyPolicy", middle, func(_ *scenario, c *certificate) { c.extend(54, true, "020100") })
	vary("a policy twice", leaf, func(_ *scenario, c *certificate) { c.extend(32, false, "300c300406022a01300406022a01") })
}

func algorithms() {
	for _, curve := range []elliptic.Curve{elliptic.P224(), elliptic.P384(), elliptic.P521()} {
		key := must(ecdsa.GenerateKey(curve, rand.Reader))
		vary(curve.Params().Name, root, func(_ *scenario, c *certificate) { c.key = key })
	}
	key := must(rsa.GenerateKey(rand.Reader, 1024))
	for _, algorithm := range []x509.SignatureAlgorithm{x509.SHA1WithRSA, x509.SHA256WithRSA, x509.SHA384WithRSAPSS} {
		varyEach(fmt.Sprint("1024 bits and ", algorithm), func(_ *scenario, c *certificate) { c.issuer.key, c.SignatureAlgorithm = key, algorithm })
	}
}

func encodings() {
	varyEach("an unknown critical extension", func(_ *scenario, c *certificate) { c.extend(99, true, "0500") })
	vary("an unknown extension", leaf, func(_ *scenario, c *certificate) { c.extend(99, false, "ff") })
	vary("an extension twice", leaf, func(_ *scenario, c *certificate) { c.extend(98, false, "00"); c.extend(98, false, "00") })
	vary("a critical key ID", leaf, func(_ *scenario, c *certificate) { c.extend(14, true, "040101") })
	vary("a BER boolean", middle, func(_ *scenario, c *certificate) { c.extend(19, true, "3003010101") })
	vary("an address of one byte", middle, func(_ *scenario, c *certificate) { c.extend(17, false, "3003870101") })
	vary("empty name constraints", middle, func(_ *scenario, c *certificate) { c.extend(30, false, "3000") })
	vary("locations of CRLs and OCSP", leaf, func(_ *scenario, c *certificate) {
		c.CRLDistributionPoints, c.OCSPServer = []string{"http://a"}, []string{"http://b"}
	})
	replace := func(from, to string) func(*scenario, *certificate) {
		return func(_ *scenario, c *certificate) {
			c.rewrite = func(signed []byte) []byte { return bytes.Replace(signed, []byte(from), []byte(to), 1) }
		}
	}
	varyEach("version 1", replace("\xa0\x03\x02\x01\x02", ""))
	vary("a negative serial number", leaf, replace("\x02\x02QQ", "\x02\x02\x81Q"))
	vary("a BER length", leaf, replace("\x02\x02QQ", "\x02\x81\x02QQ"))
	vary("an invalid PrintableString", leaf, replace("\x13\x0bhook", "\x13\x0bho_k"))
}

func bundles() {
	const begin, end = "-----BEGIN CERTIFICATE-----\n", "-----END CERTIFICATE-----\n"
	for _, row := range [][3]string{
		{"text", begin, "a comment\n" + begin},
		{"a key", begin, "-----BEGIN KEY-----\nAAAA\n-----END KEY-----\n" + begin},
		{"an invalid certificate first", begin, begin + "AAAA\n" + end + begin},
		{"invalid base64 last", end, end + begin + "?\n" + end},
		{"a truncated block", begin, begin + "AAAA\n" + begin},
		{"CRLF", "\n", " \r\n"},
		{"blank lines and spaces", begin, begin + "\n  "},
		{"no final newline", end, strings.TrimSpace(end)},
		{"indentation", begin, " " + begin},
		{"a byte order mark", begin, "\ufeff" + begin},
		{"a header", begin, begin + "Name: value\n\n"},
		{"another label", "CERTIFICATE", "X509 CERTIFICATE"},
		{"trailing data", end, "AAAA\n" + end},
	} {
		vary("a bundle with "+row[0], root, func(s *scenario, _ *certificate) {
			earlier := s.bundle
			s.bundle = func(text string) string { return strings.ReplaceAll(earlier(text), row[1], row[2]) }
		})
	}
}
