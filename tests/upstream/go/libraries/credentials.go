// PEM files, and the ID tokens of OpenID Connect. The keys are generated, and protect nothing.
package main

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc"
	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"
)

func init() {
	libraries["pem"] = library{func() string { return word("certificate key request public") + " " + pemFile() }, judgePEM}
	libraries["jwt"] = library{keysAndToken, judgeToken}
}

var (
	ecKey  = sync.OnceValue(func() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) })
	rsaKey = sync.OnceValue(func() *rsa.PrivateKey { return must(rsa.GenerateKey(rand.Reader, 2048)) })
)

var pemBlocks = sync.OnceValue(func() []pem.Block {
	key := ecKey()
	_, signer, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "a"}}
	certificate := pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), signer))}
	return []pem.Block{
		certificate, certificate, certificate,
		{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(key))},
		{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))},
		{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(key.Public()))},
		{Type: "CERTIFICATE REQUEST", Bytes: must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key))},
		{Type: "EC PARAMETERS", Bytes: []byte("other")},
	}
})

func pemFile() string {
	return repeat(1, 3, "", func() string {
		block := pick(pemBlocks()...)
		encoded := base64.StdEncoding.EncodeToString(block.Bytes)
		body := encoded
		if len(encoded) > 64 {
			body = share(encoded[:64]) + word("\n \n \n \n ∅ \r\n ␣\n \n␣␣ \n\n \t") + share(encoded[64:])
		}
		label := block.Type
		if chance(10) {
			label = word("CERTIFICATE X509␣CERTIFICATE TRUSTED␣CERTIFICATE NEW␣CERTIFICATE␣REQUEST PRIVATE␣KEY EC␣PRIVATE␣KEY certificate")
		}
		around := func(usual, list string) string {
			if chance(8) {
				return word(list)
			}
			return usual
		}
		return around("", "text\n ␣ \n #␣ \xef\xbb\xbf -----BEGIN␣X-----\n -----END␣X-----\n") +
			"-----BEGIN " + label + "-----" + around("\n", "\r\n ␣\n \r ∅ x\n \n\n \nA:␣b\n \nA:␣b\n\n") + body +
			around("\n", "\r\n ∅ \n\n =\n !\n \n␣ AAAA\n") + around("-----END "+label+"-----", "∅ -----END␣X----- -----END") +
			around("\n", "∅ \r\n ␣\t\n x\n \r -\n")
	})
}

// The first word of the input says what is read from the rest.
func judgePEM(input string) string {
	what, text, _ := strings.Cut(input, " ")
	data := []byte(text)
	switch what {
	case "certificate":
		certificates, _ := cert.ParseCertsPEM(data)
		return fmt.Sprint(len(certificates) > 0)
	case "key": // as a key for tokens or for TLS
		_, err := keyutil.ParsePrivateKeyPEM(data)
		_, tlsErr := tls.X509KeyPair(pem.EncodeToMemory(&pemBlocks()[0]), data)
		return fmt.Sprint(err == nil || tlsErr == nil)
	case "request":
		block, _ := pem.Decode(data)
		if block == nil || block.Type != "CERTIFICATE REQUEST" {
			return "false"
		}
		_, err := x509.ParseCertificateRequest(block.Bytes)
		return fmt.Sprint(err == nil)
	}
	// Go skips what it cannot read, and that includes an ECDSA key in PKCS #8.
	keys, _ := keyutil.ParsePublicKeysPEM(data)
	verdict := fmt.Sprint(len(keys))
	if len(keys) == 0 {
		verdict = refused
	}
	if strings.Contains(text, base64.StdEncoding.EncodeToString(pemBlocks()[4].Bytes)[:64]) {
		return listed + verdict
	}
	return markIf(len(keys) > 0 && len(keys) != strings.Count(text, "-----BEGIN"), orRefused) + verdict
}

// Both sides verify at this time.
const tokenTime = 1_900_000_000

func urlEncoded(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }

// members writes a JSON object. Each list has the usual member first, and then the odd ones.
func members(lists ...string) string {
	var out []string
	for _, list := range lists {
		member, _, _ := strings.Cut(list, " ")
		if chance(14) {
			member = word(list)
		}
		if member = placeholders.Replace(member); member != "" {
			out = append(out, member)
		}
	}
	return "{" + strings.Join(out, ",") + "}"
}

func signature(algorithm, message string) string {
	digest := sha256.Sum256([]byte(message))
	switch algorithm {
	case "RS256":
		return string(must(rsa.SignPKCS1v15(nil, rsaKey(), crypto.SHA256, digest[:])))
	case "PS256":
		options := &rsa.PSSOptions{SaltLength: pick(rsa.PSSSaltLengthEqualsHash, rsa.PSSSaltLengthAuto, 8)}
		return string(must(rsa.SignPSS(rand.Reader, rsaKey(), crypto.SHA256, digest[:], options)))
	}
	r, s, _ := ecdsa.Sign(rand.Reader, ecKey(), digest[:])
	return string(r.FillBytes(make([]byte, 32))) + string(s.FillBytes(make([]byte, 32)))
}

// A key set, and a token in the second line.
func keysAndToken() string {
	algorithm := word("ES256 ES256 ES256 ES256 ES256 ES256 RS256 PS256")
	point := string(must(ecKey().PublicKey.Bytes()))
	key := share(`"kty":"EC","crv":"P-256","x":"` + urlEncoded(point[1:33]) + `","y":"` + urlEncoded(point[33:]) + `"`)
	if algorithm != "ES256" {
		key = share(`"kty":"RSA","e":"AQAB","n":"` + urlEncoded(string(rsaKey().N.Bytes())) + `"`)
	}
	keys := `{"keys":[` + members(key, `"kid":"k" ∅ "kid":"other" "kid":null`, `∅ "use":"sig" "use":"enc" "alg":"RS512" "alg":"`+algorithm+`"`) + `]}`
	header := members(`"alg":"`+algorithm+`" "alg":"none" "alg":"HS256" "alg":"ES384" "ALG":"`+algorithm+`"`,
		`"kid":"k" ∅ "kid":"" "kid":"other" "kid":1 "kid":null "kid":"k","kid":"k"`,
		`∅ "typ":"JWT" "typ":1 "crit":["x"] "crit":[] "crit":"x" "crit":null "crit":["b64"],"b64":true "b64":false "nonce":1 "nonce":"n" "jwk":{} "x5c":["x"]`)
	claims := members(`"iss":"https://i" "iss":"https://i/" "iss":1 ∅`, `"sub":"s"`,
		`"aud":"a" "aud":["b","a"] "aud":["a",1] "aud":["a",null] "aud":"b" "aud":[] ∅ "aud":"a","AUD":"b"`,
		`"exp":1900000100 "exp":1900000000 "exp":1900000000.9 "exp":1899999999.9 "exp":1.9000001e9 "exp":"1900000100" "exp":"x" "exp":null ∅ "exp":1900000100,"Exp":1`,
		`∅ "nbf":1900000060 "nbf":1900000060.9 "nbf":1900000061 "nbf":1900000299 "nbf":"1900000299" "nbf":"1" "nbf":null "nbf":true "NBF":1900000299`,
		`∅ "iat":1 "iat":2000000000 "iat":"x" "iat":null "iat":{} "nonce":1 "at_hash":[] "_claim_names":{"g":"x"} "_claim_names":1 "_claim_sources":[]`)
	message := urlEncoded(header) + "." + urlEncoded(claims)
	token := message + "." + urlEncoded(signature(algorithm, message))
	return keys + "\n" + damage(6, token, "= . A")
}

type keyServer string

func (keys keyServer) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(string(keys)))}, nil
}

func judgeToken(input string) string {
	keys, token, _ := strings.Cut(input, "\n")
	ctx := oidc.ClientContext(context.Background(), &http.Client{Transport: keyServer(keys)})
	verifier := oidc.NewVerifier("https://i", oidc.NewRemoteKeySet(ctx, "https://i/keys"), &oidc.Config{
		ClientID:             "a",
		SupportedSigningAlgs: []string{"RS256", "PS256", "ES256", "ES384"},
		Now:                  func() time.Time { return time.Unix(tokenTime, 0) },
	})
	if _, err := verifier.Verify(ctx, token); err != nil {
		return refused
	}
	// Go uses a key for encryption too, and ignores the unused bits of base64.
	if strings.Contains(keys, `"enc"`) || slices.ContainsFunc(strings.Split(token, "."), func(part string) bool {
		_, err := base64.RawURLEncoding.Strict().DecodeString(part)
		return err != nil
	}) {
		return orRefused + "accepted"
	}
	return "accepted"
}
