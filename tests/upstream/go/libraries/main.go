// Writes generated inputs with the verdicts of the Go libraries that Kubernetes uses, one file for
// each library. The unit tests read them through tests/support/go_verdicts.hpp.
//
//	go run . -out testdata                 the recorded samples
//	go run . -out DIR -count N [NAME...]   N inputs for each library
package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	refused = "refused"
	// These precede the verdict if docs/internals/upstream.md lists a difference for the input:
	// skiff may refuse it, or may give any other answer.
	orRefused = "refused or "
	listed    = "listed: "
	// The input is not recorded, because Go's answer varies or it panics.
	undefined = "undefined"

	sampleBytes = 16_000
)

type library struct {
	generate func() string
	judge    func(input string) string
}

var (
	libraries = map[string]library{}
	random    *rand.Rand
	// Long texts that many inputs contain. A file has each once.
	sharedTexts []string
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func markIf(condition bool, mark string) string {
	if condition {
		return mark
	}
	return ""
}

func has(pattern string) func(string) bool { return regexp.MustCompile(pattern).MatchString }

func chance(percent int) bool { return random.IntN(100) < percent }

func pick[T any](choices ...T) T { return choices[random.IntN(len(choices))] }

// word picks one of the words of a list, in which ␣ stands for a space and ∅ for nothing.
func word(list string) string {
	return placeholders.Replace(pick(strings.Split(list, " ")...))
}

var placeholders = strings.NewReplacer("␣", " ", "∅", "")

// repeat joins between low and high results of part.
func repeat(low, high int, separator string, part func() string) string {
	parts := make([]string, low+random.IntN(high-low+1))
	for i := range parts {
		parts[i] = part()
	}
	return strings.Join(parts, separator)
}

func words(low, high int, list string) string {
	return repeat(low, high, "", func() string { return word(list) })
}

// damage sometimes removes characters from text, or inserts words of a list.
func damage(percent int, text, list string) string {
	for ; chance(percent); percent /= 2 {
		runes := strings.Split(text, "")
		from := random.IntN(len(runes) + 1)
		to := min(len(runes), from+pick(0, 0, 1, 1, 2))
		text = strings.Join(slices.Replace(runes, from, to, pick("", word(list), word(list))), "")
	}
	return text
}

func escape(text string) string {
	var out strings.Builder
	for text != "" {
		if i := slices.IndexFunc(sharedTexts, func(s string) bool { return strings.HasPrefix(text, s) }); i >= 0 {
			fmt.Fprintf(&out, `\%c`, 'A'+i)
			text = text[len(sharedTexts[i]):]
			continue
		}
		switch c := text[0]; {
		case c == '\n':
			out.WriteString(`\n`)
		case c == '\\':
			out.WriteString(`\\`)
		case c < ' ' || c > '~' || text == " ":
			fmt.Fprintf(&out, `\x%02x`, c)
		default:
			out.WriteByte(c)
		}
		text = text[1:]
	}
	return out.String()
}

func verdictOf(l library, input string) (verdict string) {
	defer func() {
		if recover() != nil {
			verdict = undefined
		}
	}()
	return l.judge(input)
}

// A line is an input and a verdict with a tab between them, or else a shared text.
func record(l library, count int) string {
	var lines strings.Builder
	seen := map[string]bool{}
	for n := 0; n < count || count == 0 && lines.Len() < sampleBytes; {
		input := l.generate()
		if seen[input] {
			continue
		}
		seen[input] = true
		if verdict := verdictOf(l, input); verdict != undefined {
			fmt.Fprintf(&lines, "%s\t%s\n", escape(input), escape(verdict))
			n++
		}
	}
	texts, head := sharedTexts, ""
	sharedTexts = nil
	for _, text := range texts {
		head += escape(text) + "\n"
	}
	return head + lines.String()
}

// share marks a text as one that many inputs of the current library contain.
func share(text string) string {
	if !slices.Contains(sharedTexts, text) {
		sharedTexts = append(sharedTexts, text)
	}
	return text
}

func main() {
	out := flag.String("out", ".", "directory for the files")
	count := flag.Int("count", 0, "inputs for each library; by default, as many as fit a sample")
	seed := flag.Uint64("seed", 1, "seed of the generators")
	flag.Parse()
	for name, l := range libraries {
		if flag.NArg() > 0 && !slices.Contains(flag.Args(), name) {
			continue
		}
		random = rand.New(rand.NewPCG(*seed, 0))
		if err := os.WriteFile(filepath.Join(*out, name+".txt"), []byte(record(l, *count)), 0o644); err != nil {
			panic(err)
		}
	}
}
