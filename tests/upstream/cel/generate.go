package main

import (
	"math/rand"
	"regexp"
	"sort"
	"strconv"
	"strings"
)

const selfSchema = `{"type": "object", "properties": {
  "i": {"type": "integer"}, "d": {"type": "number"}, "b": {"type": "boolean"},
  "s": {"type": "string", "maxLength": 30}, "text": {"type": "string"},
  "absent": {"type": "string", "enum": ["one", "three"]}, "namespace": {"type": "string", "maxLength": 9},
  "a-b": {"type": "integer"}, "port": {"x-kubernetes-int-or-string": true},
  "y": {"type": "string", "format": "byte"}, "wait": {"type": "string", "format": "duration"},
  "when": {"type": "string", "format": "date-time"}, "day": {"type": "string", "format": "date"},
  "ints": {"type": "array", "maxItems": 7, "items": {"type": "integer"}},
  "none": {"type": "array", "items": {"type": "number"}},
  "names": {"type": "array", "maxItems": 9, "items": {"type": "string", "maxLength": 20}},
  "set": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string", "maxLength": 5}},
  "m": {"type": "object", "maxProperties": 4, "additionalProperties": {"type": "string", "maxLength": 12}},
  "o": {"type": "object", "properties": {"name": {"type": "string", "maxLength": 40},
    "m": {"type": "object", "maxProperties": 6, "additionalProperties": {"type": "string", "maxLength": 50}}}},
  "rows": {"type": "array", "maxItems": 11, "items": {"type": "object", "required": ["name"], "properties": {
    "name": {"type": "string", "maxLength": 63}, "n": {"type": "integer"},
    "tags": {"type": "array", "maxItems": 3, "items": {"type": "string", "maxLength": 8}}}}}}}`

const selfValue = `{"i": 3, "d": 2.5, "b": true, "s": "Größe 12", "text": "a rather long text, with 2 commas, too",
  "namespace": "ns", "a-b": 4, "port": "http", "y": "aGk=", "wait": "2d", "when": "2024-02-29T23:30:00.000000123+02:00",
  "day": "2020-01-02", "ints": [3, 1, 2], "none": [], "names": ["b", "a", "b"], "set": ["b", "a"], "m": {"a": "x"},
  "o": {"name": "a", "m": {"b": "y"}}, "rows": [{"name": "a", "n": 1, "tags": ["a", "t"]}, {"name": "b", "tags": []}]}`

// For each type, the expressions without and with parts. "$type" is a part, and "$type/name=type" one
// that may use a variable. In the rules of "T", T is the wanted type; U is any one type.
var rules = map[string][2]string{
	"int": {`0 ¦ 1 ¦ 2 ¦ -1 ¦ 7 ¦ 0x1F ¦ 1234567 ¦ 9223372036854775807 ¦ -9223372036854775808 ¦ self.i ¦ self.a__dash__b ¦ self.port`,
		`($int + $int) ¦ ($int - $int) ¦ $int * $int ¦ $int / $int ¦ $int % $int ¦ -$int ¦ size($string) ¦ $bytes.size() ¦ size($ints) ¦ $map.size() ¦
		int($number) ¦ int($double) ¦ int($uint) ¦ int($time) ¦ int($duration) ¦ $string.indexOf($string) ¦ $string.indexOf($string, $int) ¦
		$string.lastIndexOf($string) ¦ $string.lastIndexOf($string, $int) ¦ $ints.indexOf($int) ¦ $strings.lastIndexOf($string) ¦ $ints.sum() ¦
		$ints.min() ¦ $ints[$int] ¦ $ints[dyn($double)] ¦ $row.n ¦ $time.$timePart() ¦ $time.$timePart($zone) ¦ $duration.$timePart() ¦ sign($quantity) ¦
		$quantity.sign() ¦ $quantity.asInteger() ¦ $quantity.compareTo($quantity) ¦ $semver.compareTo($semver) ¦ $semver.major() ¦ $semver.patch() ¦
		$ip.family() ¦ $cidr.prefixLength() ¦ math.abs($int)`},
	"uint": {`0u ¦ 1u ¦ 3U ¦ 18446744073709551615u ¦ 9223372036854775808u`,
		`($uint + $uint) ¦ ($uint - $uint) ¦ $uint * $uint ¦ $uint / $uint ¦ $uint % $uint ¦ uint($int) ¦ uint($double) ¦ uint($number) ¦ [$uint].filter(x, $bool).sum()`},
	"double": {`0.0 ¦ 1.0 ¦ -0.5 ¦ 2.25 ¦ .5e3 ¦ 1234567.891 ¦ 1e21 ¦ 1e-7 ¦ 1e308 ¦ 9223372036854775808.0 ¦ self.d ¦ self.none.sum()`,
		`($double + $double) ¦ ($double - $double) ¦ $double * $double ¦ $double / $double ¦ -$double ¦ double($int) ¦ double($uint) ¦ double($number) ¦
		[$double, $double].max() ¦ $quantity.asApproximateFloat()`},
	"bool": {`true ¦ false ¦ self.b ¦ has(self.absent) ¦ has(self.o.name) ¦ has(self.m.b) ¦ has(self.namespace) ¦ has(self.port.x) ¦ has(self.?o.name)`,
		`!$bool ¦ ($bool && $bool) ¦ ($bool || $bool) ¦ ($U == $U) ¦ ($U != $U) ¦ ($U $order $U) ¦ ($int $order $double) ¦ ($uint $order $int) ¦
		(dyn($any) == $any) ¦ ($any == null) ¦ ($U in [$U, $U]) ¦ ($string in $strings) ¦ ($string in $map) ¦ bool($number) ¦ has($row.n) ¦ has($map.a) ¦
		$string.contains($string) ¦ $string.startsWith($string) ¦ $string.endsWith($string) ¦ $string.matches($pattern) ¦ matches($string, $pattern) ¦
		$ints.$quantifier(x, $bool/x=int) ¦ $strings.$quantifier(x, $bool/x=string) ¦ $rows.$quantifier(r, $bool/r=row) ¦ $map.$quantifier(k, $bool/k=string) ¦
		$ints.$quantifier(i, v, $bool/v=int) ¦ $map.$quantifier(k, v, $bool/k=string) ¦ self.rows.all(r, r.tags.exists(t, $bool/r=row)) ¦ [$U, $U].isSorted() ¦ $strings.isSorted() ¦
		sets.contains($ints, $ints) ¦ sets.equivalent($strings, $strings) ¦ sets.intersects($strings, $strings) ¦ $optional.hasValue() ¦ optional.ofNonZeroValue($any).hasValue() ¦
		isURL($urlText) ¦ isURL($urlText) ¦ isIP($ipText) ¦ isCIDR($cidrText) ¦ ip.isCanonical($ipText) ¦ $ip.$ipTest() ¦ $ip.$ipTest() ¦ $cidr.containsIP($ip) ¦ $cidr.containsIP($ipText) ¦
		$cidr.containsCIDR($cidr) ¦ $cidr.containsCIDR($cidrText) ¦ isQuantity($quantityText) ¦ $quantity.isInteger() ¦ $quantity.isLessThan($quantity) ¦
		isSemver($semverText) ¦ isSemver($semverText, $bool) ¦ $semver.isGreaterThan($semver) ¦ format.$formatName().validate($string).hasValue() ¦
		format.named('uri').value().validate($urlText).hasValue() ¦ (type($any) == $type)`},
	"string": {`'' ¦ 'a' ¦ "b" ¦ 'a,b,,c' ¦ 'héé ☃' ¦ '\u00a0 x\t\u2003' ¦ r'\d"' ¦ '''it's''' ¦ 'abc-' ¦ '-' ¦ 'A long Text of 27 characters' ¦ self.s ¦ self.text ¦ self.absent ¦
		self.namespace ¦ self.__namespace__ ¦ self.o.name ¦ self.m.a ¦ self.port`,
		`($string + $string) ¦ string($any) ¦ string($double) ¦ string($time) ¦ string($duration) ¦ string($bytes) ¦ $string.charAt($int) ¦ $string.lowerAscii() ¦ $string.upperAscii() ¦ $string.trim() ¦
		$string.replace($string, $string) ¦ $string.replace($string, $string, $int) ¦ $string.substring($int) ¦ $string.substring($int, $int) ¦ $string.reverse() ¦
		$strings.join() ¦ $strings.join($string) ¦ strings.quote($string) ¦ $string.find($pattern) ¦ $clause.format([$any]) ¦ $clause.format([$double]) ¦ $clause.format([$int]) ¦
		'%s and %s'.format([$any, [$any, $any]]) ¦ '%s'.format([{$string: $any}]) ¦ $strings[$int] ¦ $strings.max() ¦ $map[$string] ¦ $row.name ¦ $optional.value() ¦
		$optional.orValue($string) ¦ $url.$urlPart() ¦ $url.$urlPart() ¦ string($ip) ¦ string($cidr)`},
	"bytes": {`b'' ¦ b'ab' ¦ b'\xff\000' ¦ B"é" ¦ self.y`, `($bytes + $bytes) ¦ bytes($string)`},
	"duration": {`duration('0s') ¦ duration('90m') ¦ duration('-1.5s') ¦ duration('1ns') ¦ duration('2562047h') ¦ self.wait`,
		`duration($durationText) ¦ duration($durationText + '') ¦ duration($int) ¦ ($duration + $duration) ¦ ($duration - $duration) ¦ ($time - $time) ¦ -$duration ¦
		[$duration].filter(x, $bool).sum()`},
	"time": {`timestamp('2021-12-31T23:59:59.999Z') ¦ timestamp(0) ¦ timestamp('0001-01-01T00:00:00Z') ¦ timestamp('1969-07-20T20:17:40.5-05:00') ¦ self.when ¦ self.day`,
		`timestamp($timeText) ¦ timestamp($timeText + '') ¦ timestamp($int) ¦ ($time + $duration) ¦ ($duration + $time) ¦ ($time - $duration)`},
	"ints": {`[] ¦ [1] ¦ [2, 1, 2,] ¦ self.ints`,
		`[$int, $int] ¦ ($ints + $ints) ¦ $ints.map(x, $int/x=int) ¦ $strings.map(x, $bool/x=string, $int/x=string) ¦ $ints.filter(x, $bool/x=int) ¦ $ints.sort() ¦ $ints.distinct() ¦
		$ints.reverse() ¦ $ints.slice($int, $int) ¦ [$ints, $ints].flatten() ¦ [[$ints]].flatten($int % 4) ¦ lists.range($int % 9) ¦ lists.range(3) ¦ $ints.sortBy(x, $any/x=int) ¦
		$strings.transformList(i, v, $int/v=string) ¦ $ints.transformList(i, v, $bool/i=int, v)`},
	"strings": {`[] ¦ ['a', 'b'] ¦ self.names ¦ self.set`,
		`[$string, $string] ¦ [?$optional, $string] ¦ ($strings + $strings) ¦ $string.split($string) ¦ $string.split($string, $int) ¦ $string.findAll($pattern) ¦
		$string.findAll($pattern, $int) ¦ $rows.map(r, $string/r=row) ¦ $map.map(k, $string/k=string) ¦ $map.filter(k, $bool/k=string) ¦ $strings.sort() ¦ $row.tags ¦
		$strings.filter(x, $bool/x=string) ¦ [$optional, $optional].unwrapOpt() ¦ optional.unwrap([$optional]) ¦ $url.getQuery()[?'a'].orValue([])`},
	"map": {`{} ¦ {'a': 'b'} ¦ self.m ¦ self.o.m`,
		`{$string: $string} ¦ {'a': $string, $string: 'c'} ¦ {?$string: $optional} ¦ $map.transformMap(k, v, $string/v=string) ¦ $map.transformMap(k, v, $bool/k=string, v) ¦
		$strings.transformMapEntry(i, v, {v: $string/i=int})`},
	"row":  {`self.rows[0] ¦ self.rows[1] ¦ self.o`, `$rows[$int]`},
	"rows": {`self.rows`, `$rows.filter(r, $bool/r=row) ¦ ($rows + $rows) ¦ $rows.sortBy(r, $string/r=row)`},
	"optional": {`optional.none() ¦ self.?absent ¦ self.?o.name ¦ self.m[?'a'] ¦ self.?m['b'] ¦ self.?port.?x`,
		`optional.of($string) ¦ optional.ofNonZeroValue($string) ¦ $optional.or($optional) ¦ $strings[?$int] ¦ $map[?$string] ¦ $map.?a ¦ $strings.first() ¦ $strings.last() ¦
		$optional.optMap(x, $string/x=string) ¦ $optional.optFlatMap(x, $optional/x=string)`},
	"type":     {`int ¦ string ¦ list ¦ map ¦ null_type ¦ type ¦ double ¦ optional_type ¦ google.protobuf.Timestamp ¦ google.protobuf.Duration ¦ net.IP`, `type($any)`},
	"url":      {`url($urlText)`},
	"ip":       {`ip($ipText)`, `$cidr.ip()`},
	"cidr":     {`cidr($cidrText)`, `$cidr.masked()`},
	"semver":   {`semver($semverText) ¦ semver($semverText, true)`},
	"quantity": {`quantity($quantityText)`, `$quantity.add($quantity) ¦ $quantity.sub($quantity) ¦ $quantity.add($int)`},
	"T":        {``, `($bool ? $T : $T) ¦ dyn($T) ¦ [$T, $T][$int] ¦ {'a': $T}.a ¦ {$U: $T}[$U] ¦ optional.of($T).value() ¦ [].map(x, x).first().orValue($T)`},
}

// Parts of the grammar, and "~": string literals that are joined from one choice of each group.
var words = map[string]string{
	"order":      `< <= > >=`,
	"quantifier": `all exists exists_one existsOne`,
	"timePart":   `getFullYear getMonth getDayOfYear getDayOfMonth getDate getDayOfWeek getHours getMinutes getSeconds getMilliseconds`,
	"zone":       `'UTC' '' '+02:30' '-00:30' '02:00' 'America/New_York' 'Asia/Kathmandu' 'Nowhere' '1:x' '+1'`,
	"ipTest":     `isUnspecified isLoopback isLinkLocalMulticast isLinkLocalUnicast isGlobalUnicast`,
	"urlPart":    `getScheme getHost getHostname getPort getEscapedPath`,
	"formatName": `dns1123Label dns1123Subdomain dns1035Label qualifiedName dns1123LabelPrefix dns1123SubdomainPrefix dns1035LabelPrefix labelValue uuid`,
	"clause":     `'%s' '%d' '%f' '%.2f' '%.0f' '%e' '%.3e' '%.20e' '%b' '%x' '%X' '%o' '%%%s' '%.f' '%' '%z' '%s%s' 'x'`,
}

var texts = map[string]string{
	"number":       `,,,-,+, ~0,1,12,007,1.5,.5,5.,1e3,1e999,1e-999,0x10,0x1p2,1_0,inf,Infinity,NaN,true,T,False,9223372036854775808`,
	"durationText": `,,-,+~0,1,1.5,.5,1.,.,9999999999,0.000000001~h,m,s,ms,us,µs,ns,d,~,,,30m,1, 1s`,
	"timeText":     `2020-02-29,2021-02-29,0000-12-31,9999-12-31,2020-1-01,1970-01-01~T,T,T,T,t, ~00:00:00,23:59:59,23:59:60,24:00:00,1:02:03~,,.5,.123456789123,.~Z,Z,Z,z,+01:00,-23:59,+24:00,+25:00,+0100,`,
	"urlText": `https://,https://,HTTP://,a+b://,//,,/,mailto:,x:/,1a://,:~,,,u@,u:p%41@,a b@,a@b@~example.com,example.com,,[::1],[fe80::1%25en0],[1.2.3.4],[::1,a b,é,a%41,%C3%A9,a:b,*` +
		`~,,:80,:,:x~,/,/a b,/a%2Fb,/%zz,/é,/a[1]!,/a^%41~,,?,?a=1&a=%41+b,?a&b=;&=c,?a=%z~,,,#f,#%z,#a b`,
	"ipText":       `1.2.3.4,127.0.0.9,0.0.0.0,255.255.255.255,224.0.0.9,169.254.1.1,01.2.3.4,1.2.3,::,::1,FE80::1,ff02::1,ff12::1,2001:db8:0:0:1:0:0:1,::ffff:1.2.3.4,::1.2.3.4,fe80::1%e,1::2::3,1:2:3:4:5:6:7::`,
	"cidrText":     `1.2.3.4,1.2.0.0,0.0.0.0,::,2001:DB8::1,::ffff:1.2.3.4~/0,/8,/16,/32,/33,/128,/08,/+8,`,
	"quantityText": `,,,-,+~0,1,2,1000,1.5,1.0,.5,0.0001,123456789012,9223372036854775807,~,,m,k,M,Ki,Gi,Ei,e3,E-3,n,K`,
	"semverText":   `,,,v~1.2.3,1.2.3,1.10.0,0.0.0,1.2,1,01.02.03,1.2.3.4,1..3,18446744073709551615.0.0~,,,-rc.1,-rc.01,-1,-a_b,-,-a-b~,,,+x,+01.a,+,+é`,
	"pattern": `,,^,(?i),(?s),(?U),(?x)~a,b,.,[a-z],\d,\pL,\p{Greek},\p{Letter},\p{ascii},\PN,[[:alpha:]],[^\s],(a|é),(?P<n>a),(?<n>a),(?P<n>a)(?P<n>b),(?=a),\C,\b,\Q.\E,\x{e9},\1,\8,\Z,\_,[b-a],[\d-z],(,` +
		`~,,*,+,?,*?,**,{2},{1001},{2}{3}~,,$,b*,\z`,
}

type variable struct{ name, of string }

type generator struct {
	*rand.Rand
	scope []variable
}

var placeholder = regexp.MustCompile(`\$([A-Za-z]+)(?:/(\w)=(\w+))?`)

func (g *generator) pick(choices []string) string { return choices[g.Intn(len(choices))] }

func (g *generator) anyType() string {
	all := strings.Fields("int int string string string bool bool bool double")
	for name := range rules {
		if name != "T" {
			all = append(all, name)
		}
	}
	sort.Strings(all)
	return g.pick(all)
}

// One expression in twelve has a character added or removed, for the parser.
func (g *generator) next() string {
	text := []rune(g.expression(g.anyType(), 1+g.Intn(3)))
	switch at := g.Intn(len(text)); g.Intn(24) {
	case 0:
		return string(text[:at]) + string(text[at+1:])
	case 1:
		return string(text[:at]) + g.pick(strings.Split("-!,.?` \\e0ur(", "")) + string(text[at:])
	}
	return string(text)
}

func (g *generator) expression(of string, depth int) string {
	if choices, ok := words[of]; ok {
		return g.pick(strings.Fields(choices))
	}
	if groups, ok := texts[of]; ok {
		text := ""
		for _, group := range strings.Split(groups, "~") {
			text += g.pick(strings.Split(group, ","))
		}
		return strconv.Quote(text)
	}
	if of == "any" || g.Intn(60) == 0 {
		of = g.anyType()
	}
	for _, v := range g.scope {
		if v.of == of && g.Intn(3) > 0 {
			return v.name
		}
	}
	choices := rules[of][0]
	if depth > 0 && g.Intn(10) == 0 {
		choices = rules["T"][1]
	} else if depth > 0 && rules[of][1] != "" && g.Intn(6) > 0 {
		choices = rules[of][1]
	}
	same := map[string]string{"T": of, "U": g.anyType()}
	return placeholder.ReplaceAllStringFunc(strings.TrimSpace(g.pick(strings.Split(choices, "¦"))), func(part string) string {
		m := placeholder.FindStringSubmatch(part)
		if chosen, ok := same[m[1]]; ok {
			m[1] = chosen
		}
		if m[2] == "" {
			return g.expression(m[1], depth-1)
		}
		outer := g.scope
		defer func() { g.scope = outer }()
		g.scope = append([]variable{{m[2], m[3]}}, outer...)
		return g.expression(m[1], depth)
	})
}
