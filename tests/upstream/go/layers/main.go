// Prints random gzipped tar files, many of them odd or damaged, with what Go reads from each:
// layers [COUNT [SEED]]. Each line has the oddities, the file in base64, and "refused" or the
// entries, separated by "|".
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"math/rand"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

var random *rand.Rand

func pick[T any](choices ...T) T { return choices[random.Intn(len(choices))] }

// The entries of a layer as a runtime creates them: only its times before 1970 are moved.
func read(blob []byte) (string, error) {
	unzipped, err := gzip.NewReader(bytes.NewReader(blob))
	if err != nil {
		return "", err
	}
	var entries []string
	for reader := tar.NewReader(unzipped); ; {
		h, err := reader.Next()
		if err == io.EOF {
			break
		} else if err != nil {
			return "", err
		}
		content, err := io.ReadAll(reader)
		if err != nil {
			return "", err
		}
		kind, found := map[byte]string{'0': "file", '1': "file", '2': "link", '5': "dir", '6': "pipe"}[h.Typeflag]
		if h.Typeflag == tar.TypeXGlobalHeader {
			continue
		} else if !found {
			return "", fmt.Errorf("unknown type")
		}
		if kind == "link" {
			content, h.Mode = []byte(h.Linkname), 0o777
		}
		if h.Typeflag == tar.TypeLink { // to "first", which it gives its own metadata
			content = []byte("first")
		}
		if name := path.Clean("/" + h.Name); name != "/first" {
			entries = append(entries, fmt.Sprintf("%q %s %o %d.%d %.4x %s@%d:%d", name, kind, h.Mode&0o7777,
				max(h.ModTime.Unix(), 0), h.ModTime.Nanosecond()*int(min(max(h.ModTime.Unix()+1, 0), 1)),
				sha256.Sum256(content), h.PAXRecords["SCHILY.xattr.user.a"], h.Uid, h.Gid))
		}
	}
	slices.Sort(entries)
	_, err = io.Copy(io.Discard, unzipped)
	return strings.Join(entries, ";"), err
}

func main() {
	numbers := []int{150, 1}
	for i, argument := range os.Args[1:] {
		numbers[i], _ = strconv.Atoi(argument)
	}
	random = rand.New(rand.NewSource(int64(numbers[1])))
	for i := range numbers[0] {
		name, blob := generate(i)
		entries, err := read(blob)
		if err != nil {
			entries = "refused"
		}
		fmt.Printf("%s|%s|%s\n", name, base64.StdEncoding.EncodeToString(blob), entries)
	}
}
