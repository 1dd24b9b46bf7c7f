package budget

import (
	"encoding/binary"
	"maps"
	"regexp/syntax"
	"slices"
	"time"
	"unicode"
	"unicode/utf8"
)

// MaxProgramSize is the largest result of ProgramSize that a data plane accepts.
const MaxProgramSize = 1000

const (
	// RE2 takes one step per byte while the states of its DFA fit in its cache. Otherwise, it takes one
	// for each active instruction.
	dfaStepTime = 2 * time.Nanosecond
	nfaStepTime = 10 * time.Nanosecond
	// overflowStepTime includes the states that RE2 builds and discards before it gives up on the DFA.
	overflowStepTime = 35 * time.Nanosecond

	// The DFA of a tenant's expression counts as small if its construction stays within both limits.
	maxDFAStates = 1024
	maxDFASteps  = 200_000

	expressionBytes  = 1 << 10
	instructionBytes = 16
	dfaStateBytes    = 128
	// dfaCacheBytes is the size to which requests can grow the cache of an expression with a large DFA.
	dfaCacheBytes = 3 << 20
)

// ProgramSize estimates the number of instructions to which RE2 compiles an expression. Unlike Go's
// regexp package, RE2 needs one for each range of UTF-8 bytes.
func ProgramSize(re *syntax.Regexp) int {
	const frame = 6 // The search loop, the final instructions and the anchors of a rewrite.
	return frame + nodeSize(re)
}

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
		return re.Max*size + re.Max - re.Min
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

// classSize returns the instructions for a character class, given as pairs of first and last.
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

// expression is the worst-case cost of a regular expression.
type expression struct {
	bytes int64
	// match and capture are times per byte of input. Only a rewrite needs the groups.
	match, capture time.Duration
}

// largeExpression returns the cost of a program whose DFA may not fit in the cache.
func largeExpression(size int) expression {
	return expression{
		bytes:   dfaCacheBytes,
		match:   time.Duration(size) * overflowStepTime,
		capture: time.Duration(size) * nfaStepTime,
	}
}

// analyze returns the cost of matching a whole value.
func analyze(text string) expression {
	d := &dfa{maxStates: maxDFAStates, maxSteps: maxDFASteps}
	size, small := d.construct(text)
	if !small {
		return largeExpression(size)
	}
	// The steps count too, so that the budget also bounds the time of this analysis.
	cache := max(len(d.states)*dfaStateBytes, d.steps)
	return expression{
		bytes:   int64(expressionBytes + size*instructionBytes + cache),
		match:   dfaStepTime,
		capture: time.Duration(min(d.width, size)) * nfaStepTime,
	}
}

// dfa runs the subset construction for a program that is anchored at both ends.
type dfa struct {
	maxStates, maxSteps int

	program *syntax.Prog
	// states holds the sets of instructions found so far, and pending those whose successors are unknown.
	states  map[string]bool
	pending [][]uint32
	// width is the largest number of RE2 instructions that are active at once.
	width int
	steps int

	// visited holds, for each instruction, the last round in which it was reached.
	visited []int
	round   int
}

// construct returns the ProgramSize of an expression, and whether its DFA is within the limits of d.
func (d *dfa) construct(text string) (size int, small bool) {
	re, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return MaxProgramSize, false
	}
	size = ProgramSize(re)
	if size > MaxProgramSize {
		return size, false
	}
	d.program, err = syntax.Compile(re.Simplify())
	if err != nil {
		return size, false
	}

	d.visited = make([]int, len(d.program.Inst))
	return size, d.isSmall()
}

func (d *dfa) isSmall() bool {
	if slices.ContainsFunc(d.program.Inst, dependsOnNeighbors) {
		return false
	}

	alphabet := d.alphabet()
	d.states = map[string]bool{}
	d.round = 1
	d.addState(d.follow(nil, uint32(d.program.Start)))
	for len(d.pending) > 0 {
		state := d.pending[0]
		d.pending = d.pending[1:]
		for _, r := range alphabet {
			d.addState(d.successor(state, r))
			if len(d.states) > d.maxStates || d.steps > d.maxSteps {
				return false
			}
		}
	}
	return true
}

// dependsOnNeighbors reports whether an instruction is an assertion such as \b, which dfa does not model.
func dependsOnNeighbors(inst syntax.Inst) bool {
	const anchors = syntax.EmptyBeginText | syntax.EmptyEndText
	return inst.Op == syntax.InstEmptyWidth && syntax.EmptyOp(inst.Arg)&^anchors != 0
}

// alphabet returns one character of each range within which the program makes no difference.
func (d *dfa) alphabet() []rune {
	starts := map[rune]bool{0: true}
	for i := range d.program.Inst {
		for pair := range slices.Chunk(rangesOf(&d.program.Inst[i]), 2) {
			starts[pair[0]] = true
			starts[pair[1]+1] = true
		}
	}
	return slices.Sorted(maps.Keys(starts))
}

func rangesOf(inst *syntax.Inst) []rune {
	if len(inst.Rune) == 1 {
		return literalRanges(inst.Rune[0], syntax.Flags(inst.Arg))
	}
	return inst.Rune
}

func (d *dfa) successor(state []uint32, r rune) (next []uint32) {
	d.round++
	d.steps += 1 + len(state)
	for _, pc := range state {
		if inst := &d.program.Inst[pc]; inst.MatchRune(r) {
			next = d.follow(next, inst.Out)
		}
	}
	return next
}

// follow appends the instructions that consume a character and that pc leads to without consuming one.
func (d *dfa) follow(state []uint32, pc uint32) []uint32 {
	if d.visited[pc] == d.round {
		return state
	}
	d.visited[pc] = d.round
	d.steps++

	inst := &d.program.Inst[pc]
	switch inst.Op {
	case syntax.InstAlt, syntax.InstAltMatch:
		return d.follow(d.follow(state, inst.Out), inst.Arg)
	case syntax.InstCapture, syntax.InstNop:
		return d.follow(state, inst.Out)
	case syntax.InstEmptyWidth:
		atStart := d.round == 1
		if atStart && syntax.EmptyOp(inst.Arg) == syntax.EmptyBeginText {
			return d.follow(state, inst.Out)
		}
		return state
	case syntax.InstMatch, syntax.InstFail:
		return state
	default:
		return append(state, pc)
	}
}

func (d *dfa) addState(state []uint32) {
	slices.Sort(state)
	var key []byte
	for _, pc := range state {
		key = binary.AppendUvarint(key, uint64(pc))
	}
	if d.states[string(key)] {
		return
	}
	d.states[string(key)] = true
	d.pending = append(d.pending, state)

	width := 0
	for _, pc := range state {
		width += classSize(rangesOf(&d.program.Inst[pc]))
	}
	d.width = max(d.width, width)
}
