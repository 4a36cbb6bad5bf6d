// Prints random gzip files, most of which no compressor writes, with what Go reads from each:
// gzip [COUNT [SEED]]. Each line has the oddity, the file in base64, and "refused" or the start of
// the content's SHA-256, separated by "|". The checksums fit what a lenient reader would find, so
// only the oddity decides.
package main

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand"
	"os"
	"strconv"
)

var random *rand.Rand

var oddities = []string{
	"none", "long output", "incomplete literals", "incomplete distances", "incomplete code lengths",
	"too many literal codes", "too many distance codes", "one distance", "incomplete single distance",
	"no distances", "only the end", "no end", "literal count", "distance count", "reserved length",
	"reserved distance", "distance too far", "repeat first", "repeat too far", "stored length",
	"block type", "reserved flags", "long name", "long comment", "header fields", "cut", "trailer",
}

func header(oddity string) []byte {
	out := []byte{0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3}
	text := func(size int) { out = append(append(out, bytes.Repeat([]byte("n"), size)...), 0) }
	switch oddity {
	case "reserved flags":
		out[3] = 32 << random.Intn(3)
	case "long name":
		out[3] = 8
		text(511 + random.Intn(2))
	case "long comment":
		out[3] = 16
		text(511 + random.Intn(2))
	case "header fields":
		out[3] = 1 | 2 | 4 | 8 | 16
		size := random.Intn(300)
		out = append(binary.LittleEndian.AppendUint16(out, uint16(size)), make([]byte, size)...)
		text(random.Intn(3))
		text(random.Intn(3))
		out = binary.LittleEndian.AppendUint16(out, uint16(crc32.ChecksumIEEE(out)))
	}
	return out
}

func member(oddity string) []byte {
	s := stream{}
	blocks := 1 + random.Intn(2)
	odd := random.Intn(blocks)
	for i := range blocks {
		s.oddity = ""
		if i == odd {
			s.oddity = oddity
		}
		s.block(i == blocks-1)
	}
	out := binary.LittleEndian.AppendUint32(append(header(oddity), s.bytes...), crc32.ChecksumIEEE(s.content))
	return binary.LittleEndian.AppendUint32(out, uint32(len(s.content)))
}

func generate(oddity string) []byte {
	out := member(oddity)
	switch oddity {
	case "cut":
		out = out[:3+random.Intn(len(out)-3)]
	case "trailer":
		out[len(out)-1-random.Intn(8)] ^= 1 << random.Intn(8)
	case "distance too far": // into a previous member that has the expected zeros
		var zeros bytes.Buffer
		writer := gzip.NewWriter(&zeros)
		writer.Write(make([]byte, 1<<15))
		writer.Close()
		out = append(zeros.Bytes(), out...)
	}
	return out
}

func verdict(file []byte) string {
	hash := sha256.New()
	reader, err := gzip.NewReader(bytes.NewReader(file))
	if err == nil {
		_, err = io.Copy(hash, reader)
	}
	if err != nil {
		return "refused"
	}
	return fmt.Sprintf("%.4x", hash.Sum(nil))
}

func main() {
	numbers := []int{4 * len(oddities), 1}
	for i, argument := range os.Args[1:] {
		numbers[i], _ = strconv.Atoi(argument)
	}
	random = rand.New(rand.NewSource(int64(numbers[1])))
	for i := range numbers[0] {
		oddity := oddities[i%len(oddities)]
		file := generate(oddity)
		fmt.Printf("%s|%s|%s\n", oddity, base64.StdEncoding.EncodeToString(file), verdict(file))
	}
}
