// Regular expressions and JSONPath.
package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	kjson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/client-go/util/jsonpath"
)

func init() {
	libraries["regexp"] = library{func() string {
		return damage(20, patternText(2), `( ) [ ] { } \ ^ - * ? | , : P <`) + "\n" + words(0, 5, "a a b A k K 1 _ - ␣ \n é É ß ſ \u212a α 世 😀 ] { \u0378")
	}, judgePattern}
	libraries["jsonpath"] = library{func() string { return share(pathDocument) + "\n" + pathText() }, judgePath}
}

func unicodeClass() string {
	return word(`\p \p \P`) + pick(word("L N l Z C"), "{"+word("∅ ∅ ∅ ^")+
		word("L Lu Ll lu LC Cn C Nd Any any ASCII Assigned Letter Cased_Letter Unassigned Uppercase_Letter Greek greek GREEK Han Latin "+
			"Old_Italic olditalic Grek L& X ∅")+"}")
}

func patternText(depth int) string {
	return repeat(1, 3, word("∅ ∅ ∅ |"), func() string {
		var atom string
		switch n := random.IntN(12 + 3*depth); {
		case n < 4:
			atom = word("a a b k A 1 é ß 世 . - ] } ␣")
		case n < 6:
			atom = word(`^ $ \b \B \A \z \Z \d \D \w \W \s \S \n \x41 \x{e9} \x{110000} \101 \0 \1 \8 \. \- \_ \/ \é \e \a \v \C \Qa.\E \Q( \E \u0041 \h`)
		case n < 7:
			atom = unicodeClass()
		case n < 8:
			atom = word("(?i) (?s) (?m) (?U) (?i-s) (?-) (?x) (?) (?P=n) (?#c)")
		case n < 12:
			atom = word("[ [ [^") + repeat(1, 3, "", func() string {
				if chance(8) {
					return unicodeClass()
				}
				return word(`a b a-z A-Z z-a 0-9 é-ü - ] ^ [ \] \d \W \s \b \d-a a-\d [:alpha:] [:^upper:] [:word:] [:x:] \x{4e16} \Q _`)
			}) + "]"
		default:
			atom = word("( ( ( (?: (?: (?i: (?P<n> (?<n> (?<m> (?P<1> (?P<é> (?P<> (?= (?! (?<= (?>") + patternText(depth-1) + ")"
		}
		return atom + pick("", "", word("* + ? *? +? ?? {2} {1,2} {0} {2,}"), word("∅ ∅ ∅ ** *+ {,2} {2,1} {01} {40} {1001} {2}{3} {99999999999}"))
	})
}

var hasCategoryC = has(`\\[pP](C|\{\^?C\})`)

// The first line is the pattern, and the rest is the text that is searched.
func judgePattern(input string) string {
	pattern, text, _ := strings.Cut(input, "\n")
	compiled, err := regexp.Compile(pattern)
	if err != nil {
		// Go has lost the scripts whose names have an underscore in 1.25.
		return markIf(strings.Contains(err.Error(), "Old_Italic}"), listed) + refused
	}
	// RE2 finds \B inside a character, and its category C has no unassigned code points.
	differs := strings.Contains(pattern, `\B`) && len(text) > utf8.RuneCountInString(text) ||
		hasCategoryC(pattern) && strings.Contains(text, "\u0378")
	return markIf(differs, listed) + fmt.Sprint(compiled.FindStringIndex(text))
}

const pathDocument = `{"a":{"b":[1,2,3],"c":"xy","d.e/f":true,"n":null},"e":[],"f":1.5,"é":{},` +
	`"l":[{"t":"A","v":1,"w":[4,5]},{"t":"B","v":2,"u":true,"w":[]},{"t":"a b","v":3,"f":2.5,"n":null}],"m":[[1,2],[],[3]]}`

func pathText() string {
	filter := func() string {
		return "[?(" + word("@.t @.t @.v @.v @.u @.f @.n @.x @.w[0] @.w[*] @") +
			pick("", word("== == == != < <= > >= = ␣==␣ <> =~")+word(`"A" 'A' "B" 'a␣b' "\x41" "a)" 1 2 -1 +2 2.5 2. 02 true false null @.v $.f A`)) + ")]"
	}
	step := func() string {
		return pick(word(`.a .b .c .t .v .w .n .x .é .d\.e/f .* ..v ..t ..b .. .`), filter(),
			"["+word(`0 0 1 -1 5 * : 1: :2 -2: 0:3:2 ::0 2:1 1:1 0,1 0,␣2 'a' 't','v' 'd\.e/f' "a" ∅ +1 -`)+"]")
	}
	return damage(15, word(".a .a.b .l .l .l .m .e $.l ∅")+repeat(0, 2, "", step), `. [ ] ( ) ' " \ ␣ @ $ , * 1 a`)
}

// As for a printer column: the path is put in braces, and keys may be missing.
func judgePath(input string) string {
	text, expression, _ := strings.Cut(input, "\n")
	var document any
	if err := kjson.Unmarshal([]byte(text), &document); err != nil {
		panic(err)
	}
	path := jsonpath.New("").AllowMissingKeys(true)
	if path.Parse("{"+expression+"}") != nil {
		return refused
	}
	verdicts := make([]string, 12)
	for i := range verdicts {
		results, err := path.FindResults(document)
		if err != nil {
			verdicts[i] = "fails"
			continue
		}
		var found []string
		for _, value := range results[0] {
			found = append(found, encode(value.Interface()))
		}
		if strings.Contains(expression, ".*") || strings.Contains(expression, "..") { // maps have no order
			slices.Sort(found)
		}
		verdicts[i] = strings.Join(found, " ")
	}
	if len(slices.Compact(verdicts)) > 1 {
		return undefined
	}
	return verdicts[0]
}
