package regex

import (
	"regexp/syntax"
	"slices"
	"unicode"
	"unicode/utf8"
)

// MaxProgramSize is the largest result of ProgramSize that a data plane accepts.
const MaxProgramSize = 1000

// ProgramSize estimates the number of instructions to which RE2 compiles an expression. Unlike Go's
// regexp package, RE2 needs one for each range of UTF-8 bytes.
func ProgramSize(re *syntax.Regexp) int {
	const frame = 6 // The search loop, the final instructions and the anchors of a rewrite.
	return frame + nodeSize(re)
}

// nodeSize estimates how many instructions re compiles to, without compiling it. A counted repetition such as a{100}
// multiplies the size of its operand.
func nodeSize(re *syntax.Regexp) int {
	size := 0
	for _, sub := range re.Sub {
		size += nodeSize(sub)
	}

	switch re.Op {
	case syntax.OpLiteral:
		for _, r := range re.Rune {
			size += classSize(literalRanges(r, re.Flags))
		}
		return size
	case syntax.OpCharClass:
		return classSize(re.Rune)
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return classSize([]rune{0, '\n' - 1, '\n' + 1, unicode.MaxRune})
	case syntax.OpConcat:
		return size
	case syntax.OpAlternate:
		return size + len(re.Sub)
	case syntax.OpCapture, syntax.OpStar, syntax.OpPlus:
		return size + 2
	case syntax.OpRepeat:
		if re.Max < 0 {
			return max(re.Min, 1)*size + 2
		}
		return max(re.Max, 1)*size + re.Max - re.Min // Guards also copy what is repeated zero times.
	default:
		return size + 1
	}
}

// literalRanges returns the characters that a literal matches, as pairs of first and last.
func literalRanges(r rune, flags syntax.Flags) []rune {
	ranges := []rune{r, r}
	if flags&syntax.FoldCase == 0 {
		return ranges
	}
	for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
		ranges = append(ranges, other, other)
	}
	return ranges
}

// classSize estimates the number of instructions to which RE2, which Envoy uses, compiles a character class.
// ranges holds pairs of first and last characters. RE2 matches UTF-8 bytes, so characters beyond ASCII cost
// more.
func classSize(ranges []rune) (size int) {
	const allMultibyte, multibyteRange = 6, 12

	foldsCase := hasBothCases(ranges)
	for pair := range slices.Chunk(ranges, 2) {
		first, last := pair[0], pair[1]
		sharesLowerCase := foldsCase && first >= 'A' && last <= 'Z'
		if first < utf8.RuneSelf && !sharesLowerCase {
			size++
		}

		switch {
		case last < utf8.RuneSelf:
		case first <= utf8.RuneSelf && last == unicode.MaxRune:
			size += allMultibyte
		case first == last:
			size += len(string(first))
		default:
			size += multibyteRange
		}
	}
	return max(size, 1)
}

// hasBothCases reports whether a class has each ASCII letter either in both cases or not at all.
func hasBothCases(ranges []rune) bool {
	var upper, lower uint32
	for pair := range slices.Chunk(ranges, 2) {
		for r := max(pair[0], 'A'); r <= min(pair[1], 'Z'); r++ {
			upper |= 1 << (r - 'A')
		}
		for r := max(pair[0], 'a'); r <= min(pair[1], 'z'); r++ {
			lower |= 1 << (r - 'a')
		}
	}
	return upper == lower
}

// Ranges returns the characters that an instruction consumes, as pairs of first and last.
func Ranges(inst *syntax.Inst) []rune {
	if len(inst.Rune) == 1 {
		return literalRanges(inst.Rune[0], syntax.Flags(inst.Arg))
	}
	return inst.Rune
}

// InstructionSize returns the RE2 instructions for one of a Program.
func InstructionSize(inst *syntax.Inst) int { return classSize(Ranges(inst)) }
