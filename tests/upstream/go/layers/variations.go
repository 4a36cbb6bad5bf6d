package main

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
)

// A tar entry as it is written: numbers are the text of their fields.
type entry struct {
	name, mode, uid, size, time, link, magic, prefix string
	kind                                             byte
	content                                          string
	before                                           []entry // extension headers
	signedSum, badSum                                bool
}

func newEntry(name string, kind byte, content string) entry {
	return entry{name: name, mode: "0000755", uid: "0000000", size: fmt.Sprintf("%011o", len(content)),
		time: "07346545000", magic: "ustar\x0000", kind: kind, content: content}
}

func (e entry) bytes() []byte {
	var out []byte
	for _, other := range e.before {
		out = append(out, other.bytes()...)
	}
	h := make([]byte, 512)
	for offset, text := range map[int]string{0: e.name, 100: e.mode, 108: e.uid, 116: "0000000", 124: e.size,
		136: e.time, 148: "        ", 156: string(e.kind), 157: e.link, 257: e.magic, 345: e.prefix} {
		copy(h[offset:], text)
	}
	sum := 0
	for _, b := range h {
		sum += map[bool]int{false: int(b), true: int(int8(b))}[e.signedSum]
	}
	copy(h[148:], fmt.Sprintf("%06o\x00", sum+map[bool]int{true: 1}[e.badSum]))
	return slices.Concat(out, h, []byte(e.content), make([]byte, -len(e.content)&511))
}

func (e *entry) extend(kind byte, content string) {
	e.before = append(e.before, newEntry("extension", kind, content))
}

func record(key, value string) string {
	text := " " + key + "=" + value + "\n"
	size := len(text) + len(fmt.Sprint(len(text)+len(fmt.Sprint(len(text)))))
	return fmt.Sprint(size) + text
}

func (e *entry) empty(kind byte, link string) {
	e.kind, e.link, e.content, e.size = kind, link, "", "0"
}

const gnuMagic = "ustar  \x00"

var long = strings.Repeat("n", 150)

var entryVariations = map[string]func(e *entry){
	"plain":              func(e *entry) {},
	"directory":          func(e *entry) { e.empty('5', ""); e.name += pick("", "/") },
	"symlink":            func(e *entry) { e.empty('2', pick("a", "/a//b/", "../..", long[:100])) },
	"hard link":          func(e *entry) { e.empty('1', pick("first", "./first", "/first")) },
	"pipe":               func(e *entry) { e.empty('6', "") },
	"spelling":           func(e *entry) { e.name = pick("./", "/", "//", "x/../") + e.name },
	"old file":           func(e *entry) { e.kind, e.magic = 0, pick("", e.magic) },
	"old directory":      func(e *entry) { e.empty(0, ""); e.name += "/" },
	"file with a slash":  func(e *entry) { e.name += "/" },
	"file with a target": func(e *entry) { e.link = "first" },
	"size without data": func(e *entry) {
		e.empty(pick[byte]('1', '2', '5', '6'), "first")
		e.size, e.magic = "1000", pick(e.magic, gnuMagic)
	},
	"pax hard link size": func(e *entry) { e.empty('1', "first"); e.size = "5"; e.extend('x', record("comment", "a")) },
	"unknown type":       func(e *entry) { e.kind = pick[byte]('7', 'A', 'D', 'M', 'V', 'X', 'Z') },
	"magic":              func(e *entry) { e.magic = pick("", gnuMagic, "ustar\x00\x00\x00", "other") },
	"prefix":             func(e *entry) { e.prefix, e.magic = pick(".", "./", "x/.."), pick(e.magic, gnuMagic) },
	"full name":          func(e *entry) { e.name = (e.name + long)[:100] },
	"signed checksum":    func(e *entry) { e.name += "é"; e.signedSum = true },
	"bad checksum":       func(e *entry) { e.badSum = true },
	"mode":               func(e *entry) { e.mode = pick("0100644", "0047755", "   644 ", "", "0000800", "rwx") },
	"owner":              func(e *entry) { e.uid = pick("1750", "", "\x80\x00\x00\x00\x00\x00\x10\x00", "9") },
	"time":               func(e *entry) { e.time = pick("", "0", strings.Repeat("\xff", 12), "17777777777", "x") },
	"size": func(e *entry) {
		e.size = pick(" 4 ", "\x80"+strings.Repeat("\x00", 10)+"\x04", "4x", "-4", strings.Repeat("\xff", 12), "77777")
	},
	"long name":     func(e *entry) { e.magic = pick(e.magic, gnuMagic); e.extend('L', e.name+long+pick("", "\x00")) },
	"long target":   func(e *entry) { e.empty('2', "a"); e.magic = gnuMagic; e.extend('K', long+"\x00") },
	"pax name":      func(e *entry) { e.extend('x', record("path", pick(e.name+long, e.name+"é", "", e.name+"\x00b"))) },
	"pax target":    func(e *entry) { e.empty('2', "a"); e.extend('x', record("linkpath", pick(long, "é", ""))) },
	"pax time":      func(e *entry) { e.extend('x', record("mtime", pick("5.25", "5.", "-1.5", "5.1234567891", "", "x"))) },
	"pax owner":     func(e *entry) { e.extend('x', record("uid", pick("4000", "", "x"))) },
	"pax size":      func(e *entry) { e.size = "0"; e.extend('x', record("size", pick("4", "4", "x", "-1"))) },
	"pax attribute": func(e *entry) { e.extend('x', record(pick("SCHILY", "LIBARCHIVE")+".xattr.user.a", "YQ")) },
	"pax unknown":   func(e *entry) { e.extend('x', pick("", record("A.b", "c"), record("hdrcharset", "x"))) },
	"pax malformed": func(e *entry) { e.extend('x', pick("9 a=b\n", "a=b\n", "5 ab\n", "6 a=bc", "5 =b\n")) },
	"pax twice":     func(e *entry) { e.extend('x', record("mtime", "5")); e.extend('x', record("uid", "7")) },
	"pax global":    func(e *entry) { e.extend('g', record(pick("comment", "mtime"), "5")) },
	"pax and long":  func(e *entry) { e.extend('L', e.name+"long"); e.extend('x', record("path", e.name+"pax")) },
	"pax sparse 0.0": func(e *entry) {
		e.extend('x', record("GNU.sparse.size", "20")+record("GNU.sparse.numblocks", pick("1", "1", "2"))+
			record("GNU.sparse.offset", "3")+record("GNU.sparse.numbytes", pick("4", "4", "3")))
	},
	"pax sparse 1.0": func(e *entry) {
		extents := pick("2\n10\n2\n5000\n2\n", "2\n10\n4\n9000\n0\n", "0\n", "2\n10\n4\n")
		*e = newEntry("stored", '0', extents+strings.Repeat("\x00", 512-len(extents))+"text")
		e.extend('x', record("GNU.sparse.major", "1")+record("GNU.sparse.minor", "0")+
			record("GNU.sparse.name", "odd")+record("GNU.sparse.realsize", "9000"))
	},
	"pax sparse": func(e *entry) {
		e.extend('x', record("GNU.sparse.size", "9000")+record("GNU.sparse.numblocks", "2")+
			record("GNU.sparse.map", pick("10,2,5000,2", "10,2,5000,2", "5000,2,10,2", "10,2,8999,2")))
	},
}

var endVariations = map[string]func(t []byte) []byte{
	"no end":             func(t []byte) []byte { return t },
	"one end block":      func(t []byte) []byte { return append(t, make([]byte, 512)...) },
	"partial end block":  func(t []byte) []byte { return append(t, make([]byte, pick(100, 600))...) },
	"entry in the end":   func(t []byte) []byte { return slices.Concat(t, make([]byte, 512), t[:1024]) },
	"data after the end": func(t []byte) []byte { return slices.Concat(t, make([]byte, 1024), t[:700]) },
	"no padding":         func(t []byte) []byte { return t[:len(t)-pick(508, 400)] },
	"cut data":           func(t []byte) []byte { return t[:len(t)-pick(510, 512)] },
	"cut header":         func(t []byte) []byte { return t[:len(t)-pick(600, 900)] },
	"only an extension":  func(t []byte) []byte { return append(t, newEntry("e", 'x', record("a", "b")).bytes()...) },
	"empty":              func(t []byte) []byte { return make([]byte, pick(0, 512, 1024)) },
}

func compress(data []byte, header gzip.Header) []byte {
	var out bytes.Buffer
	writer := gzip.NewWriter(&out)
	writer.Header = header
	writer.Write(data)
	writer.Close()
	return out.Bytes()
}

func member(data []byte) []byte { return compress(data, gzip.Header{}) }

var gzipVariations = map[string]func(t []byte) []byte{
	"members": func(t []byte) []byte {
		at := random.Intn(len(t))
		return slices.Concat(member(t[:at]), pick(nil, member(nil)), member(t[at:]), pick(nil, member(nil)))
	},
	"gzip fields":  func(t []byte) []byte { return compress(t, gzip.Header{Name: "a", Comment: "b", Extra: []byte("c")}) },
	"gzip garbage": func(t []byte) []byte { return append(member(t), pick("\x00", "\x1f\x8b", "garbage garbage")...) },
	"gzip zeros":   func(t []byte) []byte { return append(member(t), make([]byte, 40)...) },
	"gzip cut":     func(t []byte) []byte { z := member(t); return z[:len(z)-1-random.Intn(12)] },
	"gzip trailer": func(t []byte) []byte { z := member(t); z[len(z)-1-random.Intn(8)]++; return z },
	"gzip data":    func(t []byte) []byte { z := member(t); z[10+random.Intn(len(z)-18)] ^= 4; return z },
	"gzip twice":   func(t []byte) []byte { return member(member(t)) },
	"gzip header checksum": func(t []byte) []byte {
		z := member(t)
		z[3] |= 2
		sum := binary.LittleEndian.AppendUint16(nil, uint16(crc32.ChecksumIEEE(z[:10]))+pick[uint16](0, 1))
		return slices.Concat(z[:10], sum, z[10:])
	},
}

// Takes the variations in turn. From the second thousand on, it adds another of the odd entry.
func generate(number int) (string, []byte) {
	ofEntries := slices.Sorted(maps.Keys(entryVariations))
	names := slices.Concat(ofEntries, slices.Sorted(maps.Keys(endVariations)), slices.Sorted(maps.Keys(gzipVariations)))
	name := names[number%len(names)]
	odd := newEntry("odd", '0', "text")
	label := name
	if vary := entryVariations[name]; vary != nil {
		vary(&odd)
	} else if number >= 1000 {
		other := pick(ofEntries...)
		entryVariations[other](&odd)
		label += ", " + other
	}
	t := slices.Concat(newEntry("first", '0', "first").bytes(), odd.bytes(), newEntry("last", '0', "last").bytes())
	if vary := endVariations[name]; vary != nil {
		return label, member(vary(t))
	}
	t = append(t, make([]byte, 1024)...)
	if vary := gzipVariations[name]; vary != nil {
		return label, vary(t)
	}
	return label, member(t)
}
