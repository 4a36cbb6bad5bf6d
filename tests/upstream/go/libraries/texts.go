// Times, durations, quantities, base64, addresses, URLs and the formats of OpenAPI.
package main

import (
	"encoding/base64"
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/util/webhook"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
)

func init() {
	libraries["durations"] = library{durationText, judgeDuration}
	libraries["quantities"] = library{quantityText, judgeQuantity}
	libraries["base64"] = library{base64Text, judgeBase64}
	libraries["addresses"] = library{func() string { return pick(ipText, cidrText)() }, judgeAddress}
	libraries["urls"] = library{urlText, judgeURL}
	libraries["queries"] = library{queryText, judgeQuery}
	libraries["email"] = library{emailText, func(s string) string { return fmt.Sprint(strfmt.Default.Validates("email", s)) }}
	libraries["formats"] = library{formattedText, func(input string) string {
		format, text, _ := strings.Cut(input, " ")
		return fmt.Sprint(strfmt.Default.Validates(format, text))
	}}
}

func dateText() string {
	return word("2024 2023 1970 1900 2000 0000 0001 9999") + "-" + word("01-01 01-01 02-28 02-29 04-31 12-31 12-31 06-15 1-1 13-01")
}

func timeText() string {
	return damage(15, dateText()+word("T T T T T T T t ␣")+word("00:00:00 00:00:00 23:59:59 12:30:45 1:02:03 24:00:00 23:59:60")+
		word("∅ ∅ ∅ .5 .123 .000000 .123456 .123456 .999999 ,123456 .+12345 .-00000 .1234567 .123456789012")+
		word("Z Z Z Z z ∅ +00:00 -01:30 +14:00 +24:00 -24:60 +25:00 +0100"), "0 9 - : . + ␣ Z T")
}

func durationText() string {
	return damage(20, word("∅ ∅ ∅ - +")+repeat(1, 3, word("∅ ∅ ∅ ␣ ,␣"), func() string {
		return word("0 1 3 59 007 1.5 .5 1. 0.000000001 0.3333333333333333333333 2562047 9223372036854775807 9223372036854775808 99999999999999999999") +
			pick(word("ns us µs μs ms s m h"), word("s m h"), word("∅ ␣")+word("d w wk hr days Week MINUTES secs nanos millis microseconds µS y mo é ∅"))
	}), "0 . - ␣ \t s µ \xc2 \xb5 e")
}

// What time.ParseDuration and the format "duration" make of it, in nanoseconds.
func judgeDuration(input string) string {
	show := func(d time.Duration, err error) string {
		if err != nil {
			return refused
		}
		return fmt.Sprint(int64(d))
	}
	return show(time.ParseDuration(input)) + " " + show(strfmt.ParseDuration(input))
}

func quantityText() string {
	return damage(15, word("∅ ∅ ∅ - +")+words(0, 2, "0 1 5 12 100 1000 1024 1536 999999999 9223372036854775807")+
		pick("", "", "."+words(0, 3, "0 5 25 000 001 999999999"))+
		word("∅ ∅ n u m m k M G T P E Ki Ki Mi Gi Ti Pi Ei K e3 E3 e-3 e+6 e0 e-10 e1 e18 e-9 mi"), "0 . - + e i ␣")
}

// Go needs minutes for some of these.
var hasLongExponent = has(`[eE][-+]?[0-9]{4}`)

// Go writes 1000E as 1.
func losesSuffix(q resource.Quantity) bool { return q.Cmp(resource.MustParse(q.String())) != 0 }

func judgeQuantity(input string) string {
	if hasLongExponent(input) {
		return undefined
	}
	q, err := resource.ParseQuantity(input)
	if err != nil {
		return refused
	}
	if isHuge(q) {
		return undefined
	}
	sum := q.DeepCopy()
	sum.Add(resource.MustParse("1500m"))
	verdict := q.String() + " " + sum.String()
	if size := q.AsApproximateFloat64(); size >= 0 && q.Cmp(resource.MustParse("1P")) < 0 { // Go overflows beyond it
		verdict += fmt.Sprint(" ", q.Value(), q.MilliValue())
	}
	return markIf(losesSuffix(q), listed) + verdict
}

func base64Text() string {
	bytes := make([]byte, pick(random.IntN(8), random.IntN(8), random.IntN(80)))
	for i := range bytes {
		bytes[i] = byte(random.Uint32())
	}
	return damage(50, pick(base64.StdEncoding, base64.StdEncoding, base64.RawURLEncoding).EncodeToString(bytes), "= == \n \r\n ␣ A B - _ + / é")
}

// The error's position is compared too, because clients see it.
func judgeBase64(input string) string {
	bytes, err := base64.StdEncoding.DecodeString(input)
	if err != nil {
		return err.Error()
	}
	return base64.StdEncoding.EncodeToString(bytes)
}

func ipv4Text() string {
	return repeat(4, 4, ".", func() string {
		return pick(word("0 1 10 127 255"), word("0 0 1 192 254"), word("0 2 3 4 5 00 010 256"))
	})
}

func ipText() string {
	groups := func(low, high int) string {
		return repeat(low, high, ":", func() string { return word("0 0 0 1 a ffff FFFF db8 00ab 0000 fe80 2001 00001") })
	}
	return damage(20, pick(ipv4Text(), ipv4Text(), groups(7, 8), groups(0, 4)+"::"+groups(0, 4),
		word(":: ::ffff: 64:ff9b:: 0:0:0:0:0:ffff: 1:2:3:4:5:6:")+ipv4Text()), "0 . : ␣ %eth0 0x g [ -")
}

func cidrText() string {
	return pick(ipText(), word("10.0.0.0 0.0.0.0 :: fd00:: 2001:DB8::")) + "/" + word("0 8 8 16 24 32 33 64 96 128 129 024 00 +8 -0 ∅ 256 8/8")
}

// The canonical text, and whether a field such as a Service's externalIPs or an ipBlock accepts it.
func judgeAddress(input string) string {
	path, text, errors := field.NewPath("f"), refused, field.ErrorList{}
	if strings.Contains(input, "/") {
		errors = validation.IsValidCIDRForLegacyField(path, input, true, nil)
		if prefix, err := netip.ParsePrefix(input); err == nil && len(errors) == 0 {
			text = prefix.String()
		}
	} else {
		errors = validation.IsValidIPForLegacyField(path, input, true, nil)
		if address, err := netip.ParseAddr(input); err == nil && address.Zone() == "" {
			text = address.String()
		}
	}
	return fmt.Sprint(text, " ", len(errors) == 0)
}

func urlText() string {
	return damage(30, word("https:// https:// https:// https:// HTTPS:// http:// x+y:// // ∅ https: https:/ 1:")+
		word("∅ ∅ ∅ ∅ ∅ ∅ u@ u:p@ @ u%41@ u%@")+
		word("a.b a.b a.b h 10.0.0.1 [::1] [fe80::1%25e0] [1.2.3.4] [x] é.b %c3%a9 %41 ∅ a_b ::1")+word("∅ ∅ ∅ :443 : :0 :99999 :x :1:2")+
		words(0, 2, "/ /a /a /b%2Fc /.. /a␣b /% /é //")+word("∅ ∅ ∅ ∅ ? ?a=b ?%")+word("∅ ∅ ∅ ∅ # #f #%"),
		"␣ \t \x7f % : / ? # @ [ ] \\ < { * ; |")
}

// Whether url.ParseRequestURI finds a host, and whether a webhook may have the URL.
func judgeURL(input string) string {
	verdict := refused
	if parsed, err := url.ParseRequestURI(input); err == nil {
		verdict = "host"
		if parsed.Host == "" {
			verdict = "path"
		}
	}
	return fmt.Sprint(verdict, " ", len(webhook.ValidateWebhookURL(field.NewPath("f"), input, true)) == 0)
}

func queryText() string {
	part := func() string { return words(0, 2, "a a b c 1 + %20 %3D %26 %2b %C3%a9 %00 é , / ? = % %4 %zz ;") }
	return repeat(1, 4, "&", func() string { return part() + word("= = = ∅") + part() })
}

// As Request.URL.Query(), which ignores errors.
func judgeQuery(input string) string {
	values, err := url.ParseQuery(input)
	return fmt.Sprint(strings.ReplaceAll(values.Encode(), "+", "%20"), " ", err == nil)
}

func emailText() string {
	encoded := func() string {
		return "=?" + word("utf-8 UTF-8 iso-8859-1 us-ascii koi8-r koi8-r gbk ∅") + "?" + word("q Q b B x") + "?" + word("a aGk= =41 =4 ∅ a_b é") + "?="
	}
	text := func() string {
		return pick(word(`a Bo a.b "a␣b" "" "\"" é (c) ((c)) (\)) .`), word("a b"), encoded())
	}
	address := word(`a a a.b a+b "a␣b" "" é a..b .a`) + "@" + word("b b b.c ␣b [10.0.0.1] [::1] [IPv6:::1] [x] é b.")
	if chance(60) {
		address = repeat(0, 3, " ", text) + word("␣< <") + address + ">"
	}
	if chance(30) {
		address += " (" + repeat(0, 2, " ", text) + ")"
	}
	if chance(15) {
		address = text() + ":" + address + word("; ; ;␣(c) ,c@d; ∅")
	}
	return damage(25, address, `␣ " \ ( ) < > @ , ; : . [ ? =`+" \t \n")
}

func formattedText() string {
	example := func(list string) func() string {
		return func() string { return damage(60, word(list), "0 1 9 a F X g - : . ␣ \n é _") }
	}
	uuid := example("123e4567-e89b-32d3-a456-426614174000 123E4567E89B42D38456426614174000 123e4567-e89b-52d3-c456-426614174000")
	isbn := example("0306406152 0-8044-2957-X 9780306406157 978-0-306-40615-7")
	f := pick([]struct {
		names string
		text  func() string
	}{
		{"date", func() string { return damage(30, dateText(), "0 - + ␣") }}, {"date-time", timeText}, {"byte", base64Text},
		{"ipv4 ipv6", ipText}, {"cidr", cidrText}, {"uuid uuid3 uuid4 uuid5", uuid}, {"isbn isbn10 isbn13", isbn},
		{"hostname", example("a a-b ab-c a.bc a-b.c-d.ef 1.2.3.4 é.世界 a.b1 $.ab xn--a.com")},
		{"mac", example("00:11:22:aa:BB:cc 00-11-22-33-44-55-66-77 0011.2233.4455 001122334455")},
		{"creditcard", example("4111111111111111 4111-1111-1111-1111 378282246310005 5555555555554444 6011111111111117")},
		{"ssn", example("123-45-6789 123␣45␣6789 123456789")}, {"hexcolor", example("#fff 00aaFF")},
		{"rgbcolor", example("rgb(0,10,255) rgb(␣1␣,␣2,256)")}, {"bsonobjectid", example("507f1f77bcf86cd799439011")},
	}...)
	return word(f.names) + " " + f.text()
}
