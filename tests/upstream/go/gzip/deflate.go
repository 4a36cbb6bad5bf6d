package main

import (
	"math/bits"
	"slices"
)

const endOfBlock = 256

// Writes DEFLATE blocks (RFC 1951) with random codes and symbols.
type stream struct {
	oddity         string // of the next block
	bytes, content []byte
	count          int // bits
}

func (s *stream) put(value, count int) {
	for i := range count {
		if s.count%8 == 0 {
			s.bytes = append(s.bytes, 0)
		}
		s.bytes[s.count/8] |= byte(value>>i&1) << (s.count % 8)
		s.count++
	}
}

// The length of each symbol's code, or 0.
type code []int

func (s *stream) putSymbol(c code, symbol int) {
	value := 0
	for other, length := range c {
		if length != 0 && (length < c[symbol] || length == c[symbol] && other < symbol) {
			value += 1 << (c[symbol] - length)
		}
	}
	s.put(int(bits.Reverse16(uint16(value))>>(16-c[symbol])), c[symbol])
}

func (c code) symbols() (used []int) {
	for symbol, length := range c {
		if length != 0 {
			used = append(used, symbol)
		}
	}
	return used
}

// A complete code for the wanted symbols and at least two others, all below `valid`.
func randomCode(size, valid, maxLength int, wanted ...int) code {
	others := 2 + random.Intn(min(valid, []int{24, 24, 24, 286}[random.Intn(4)])-1)
	symbols := slices.Compact(slices.Sorted(slices.Values(append(random.Perm(valid)[:others], wanted...))))
	lengths := []int{0}
	for deep := random.Intn(2) == 0; len(lengths) < len(symbols); {
		at := len(lengths) - 1
		if !deep || lengths[at] == maxLength {
			at = random.Intn(len(lengths))
		}
		if lengths[at] < maxLength {
			lengths[at]++
			lengths = append(lengths, lengths[at])
		}
	}
	out := make(code, size)
	for i, at := range random.Perm(len(symbols)) {
		out[symbols[at]] = lengths[i]
	}
	return out
}

// Makes the shortest code longer, which leaves input without a meaning.
func (c code) loosen() { c[slices.Index(c, slices.Min(slices.DeleteFunc(slices.Clone(c), isZero)))]++ }

func (c code) overfill() { c[slices.Index(c, slices.Max(c))]-- }

func isZero(n int) bool { return n == 0 }

func (s *stream) block(last bool) {
	kind := 2
	switch s.oddity {
	case "", "none", "cut", "trailer":
		kind = random.Intn(3)
	case "stored length":
		kind = 0
	case "reserved length", "reserved distance", "distance too far":
		kind = 1
	case "block type":
		kind = 3
	}
	s.put(map[bool]int{true: 1}[last]|kind<<1, 3)
	switch kind {
	case 0:
		s.stored()
	case 1:
		repeat := func(length, count int) code { return slices.Repeat(code{length}, count) }
		s.symbols(slices.Concat(repeat(8, 144), repeat(9, 112), repeat(7, 24), repeat(8, 8)), repeat(5, 32))
	default:
		literals, distances := s.codes()
		s.putCodes(literals, distances)
		s.symbols(literals, distances)
	}
}

func (s *stream) stored() {
	s.put(random.Int(), -s.count&7)
	size := random.Intn(3) * random.Intn(30)
	s.put(size, 16)
	s.put(^size^map[string]int{"stored length": 1 << random.Intn(16)}[s.oddity], 16)
	for range size {
		s.content = append(s.content, byte(random.Int()))
		s.put(int(s.content[len(s.content)-1]), 8)
	}
}

func (s *stream) codes() (literals, distances code) {
	literalCount, distanceCount := 257+random.Intn(30), 2+random.Intn(29)
	literals = randomCode(literalCount, literalCount, 15, 'a', endOfBlock)
	distances = randomCode(distanceCount, distanceCount, 15, 0)
	switch s.oddity {
	case "long output":
		literals, distances = make(code, 286), randomCode(30, 30, 15, 0, 29)
		literals[285], literals[284], literals['a'], literals['b'], literals[endOfBlock] = 1, 2, 3, 4, 4
	case "incomplete literals":
		literals.loosen()
	case "incomplete distances":
		distances.loosen()
	case "too many literal codes":
		literals.overfill()
	case "too many distance codes":
		distances = randomCode(30, 30, 15, 0, 1, 2)
		distances.overfill()
	case "one distance":
		distances = code{1}
	case "incomplete single distance":
		distances = code{2}
	case "no distances":
		distances = code{0}
	case "only the end":
		literals = append(make(code, endOfBlock), 1)
	case "no end":
		literals = randomCode(257, endOfBlock, 15)
	case "literal count":
		literals = append(literals, make(code, 286+random.Intn(3)-literalCount)...)
	case "distance count":
		distances = append(distances, make(code, 30+random.Intn(3)-distanceCount)...)
	}
	return literals, distances
}

func (s *stream) putCodes(literals, distances code) {
	type step struct{ symbol, extra, extraBits int }
	var steps []step
	all := slices.Concat(literals, distances)
	for at := 0; at < len(all); {
		run := 1
		for at+run < len(all) && all[at+run] == all[at] {
			run++
		}
		switch {
		case at == 0 && s.oddity == "repeat first":
			run, steps = 3, append(steps, step{16, 0, 2})
		case at+run == len(all) && s.oddity == "repeat too far":
			steps = append(steps, step{18, min(max(run-10, 0), 127), 7})
		case all[at] == 0 && run >= 11:
			run = min(run, 138)
			steps = append(steps, step{18, run - 11, 7})
		case at > 0 && all[at-1] == all[at] && run >= 3:
			run = min(run, 6)
			steps = append(steps, step{16, run - 3, 2})
		case all[at] == 0 && run >= 3:
			steps = append(steps, step{17, run - 3, 3})
		default:
			run, steps = 1, append(steps, step{all[at], 0, 0})
		}
		at += run
	}
	var wanted []int
	for _, each := range steps {
		wanted = append(wanted, each.symbol)
	}
	lengths := randomCode(19, 19, 7, wanted...)
	if s.oddity == "incomplete code lengths" {
		lengths.loosen()
	}
	order := []int{16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15}
	for len(order) > 4 && lengths[order[len(order)-1]] == 0 {
		order = order[:len(order)-1]
	}
	s.put(len(literals)-257|(len(distances)-1)<<5|(len(order)-4)<<10, 14)
	for _, symbol := range order {
		s.put(lengths[symbol], 3)
	}
	for _, each := range steps {
		s.putSymbol(lengths, each.symbol)
		s.put(each.extra, each.extraBits)
	}
}

// The value of a length's or distance's symbol with random extra bits, and those bits. Each group of
// `group` symbols after the first two has one more.
func randomValue(symbol, group int) (value, extra, extraBits int) {
	for i := range symbol + 1 {
		value += map[bool]int{true: 1 << extraBits}[i > 0]
		extraBits = max(i/group-1, 0)
	}
	extra = []int{0, 1<<extraBits - 1, random.Intn(1 << extraBits)}[random.Intn(3)]
	return value + extra, extra, extraBits
}

func (s *stream) symbols(literals, distances code) {
	count := random.Intn(40)
	if s.oddity == "long output" {
		count = 1500 + random.Intn(1000)
	}
	used, usedDistances := literals.symbols(), distances.symbols()
	for range count {
		switch symbol := used[random.Intn(len(used))]; {
		case symbol < endOfBlock:
			s.putSymbol(literals, symbol)
			s.content = append(s.content, byte(symbol))
		case symbol > endOfBlock && symbol < 286 && len(usedDistances) > 0:
			if distance := usedDistances[random.Intn(len(usedDistances))]; distance < 30 {
				s.match(literals, distances, symbol, distance)
			}
		}
	}
	switch s.oddity {
	case "reserved length":
		s.match(literals, distances, 286+random.Intn(2), 0)
	case "distance too far":
		s.match(literals, distances, 257, 29)
	case "reserved distance":
		s.putSymbol(literals, 257)
		s.putSymbol(distances, 30+random.Intn(2))
	}
	s.putSymbol(literals, endOfBlock)
}

// Writes nothing if the distance is too far, unless that is the oddity.
func (s *stream) match(literals, distances code, lengthSymbol, distanceSymbol int) {
	length, lengthExtra, lengthBits := randomValue(lengthSymbol-257, 4)
	if lengthSymbol >= 285 {
		length, lengthBits = 255, 0
	}
	distance, distanceExtra, distanceBits := randomValue(distanceSymbol, 2)
	if distance >= len(s.content) && s.oddity != "distance too far" {
		return
	}
	s.putSymbol(literals, lengthSymbol)
	s.put(lengthExtra, lengthBits)
	s.putSymbol(distances, distanceSymbol)
	s.put(distanceExtra, distanceBits)
	for range length + 3 {
		var copied byte
		if distance < len(s.content) {
			copied = s.content[len(s.content)-1-distance]
		}
		s.content = append(s.content, copied)
	}
}
