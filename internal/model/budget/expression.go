package budget

import (
	"encoding/binary"
	"maps"
	"regexp/syntax"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/regex"
)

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

// analyze estimates Envoy's memory and time for matching a whole value against a regular expression. RE2 is fast
// while its deterministic automaton (DFA) stays small, so analyze builds that DFA, and charges the worst case if it
// exceeds the limits.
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
	// sizes holds the regex.InstructionSize of each instruction.
	sizes []int
	// states holds the sets of instructions found so far, and pending those whose successors are unknown.
	states  map[string]bool
	pending []dfaState
	// width is the largest number of RE2 instructions that are active at once.
	width int
	steps int

	// visited holds, for each instruction, the last round in which it was reached.
	visited []int
	round   int
}

// dfaState holds the instructions that wait for the next character. As in RE2, those include assertions such as \b.
type dfaState struct {
	instructions []uint32
	// previous stands for the kind of the last character. It is noAssertions if that does not matter.
	previous rune
}

const (
	startOfText  rune = -1
	noAssertions rune = 0
)

// construct returns the regex.ProgramSize of an expression, and whether its DFA is within the limits of d.
func (d *dfa) construct(text string) (size int, small bool) {
	re, err := regex.ParseAccepted(text)
	if err != nil {
		return regex.MaxProgramSize, false
	}
	size = regex.ProgramSize(re)
	d.program, err = regex.Program(re)
	if err != nil {
		return size, false
	}

	d.visited = make([]int, len(d.program.Inst))
	d.sizes = make([]int, len(d.program.Inst))
	for i := range d.program.Inst {
		d.sizes[i] = regex.InstructionSize(&d.program.Inst[i])
	}
	return size, d.isSmall()
}

// isSmall builds the deterministic automaton of d.program by subset construction, and reports whether that finishes
// within d.maxStates and d.maxSteps. Matching is cheap only for expressions with a small automaton.
func (d *dfa) isSmall() bool {
	alphabet := d.alphabet()
	d.states = map[string]bool{}
	d.round = 1
	d.addState(d.follow(nil, uint32(d.program.Start), syntax.EmptyBeginText), startOfText)
	for len(d.pending) > 0 {
		state := d.pending[0]
		d.pending = d.pending[1:]
		for _, r := range alphabet {
			d.addState(d.successor(d.resolve(state, r), r), r)
			if len(d.states) > d.maxStates || d.steps > d.maxSteps {
				return false
			}
		}
	}
	return true
}

// dependsOnNeighbors reports whether an instruction is an assertion such as \b.
func dependsOnNeighbors(inst syntax.Inst) bool {
	const anchors = syntax.EmptyBeginText | syntax.EmptyEndText
	return inst.Op == syntax.InstEmptyWidth && syntax.EmptyOp(inst.Arg)&^anchors != 0
}

// kindOf returns the same character for all that no assertion can tell apart.
func kindOf(r rune) rune {
	switch {
	case r == startOfText || r == '\n':
		return r
	case syntax.IsWordChar(r):
		return 'a'
	}
	return '/'
}

// alphabet returns one character from each range of characters that the expression treats alike. isSmall then needs
// to try only these, instead of all of Unicode.
func (d *dfa) alphabet() []rune {
	starts := map[rune]bool{0: true}
	for i := range d.program.Inst {
		ranges := regex.Ranges(&d.program.Inst[i])
		if dependsOnNeighbors(d.program.Inst[i]) {
			ranges = []rune{'\n', '\n', '0', '9', 'A', 'Z', '_', '_', 'a', 'z'}
		}
		for pair := range slices.Chunk(ranges, 2) {
			starts[pair[0]] = true
			starts[pair[1]+1] = true
		}
	}
	return slices.Sorted(maps.Keys(starts))
}

// resolve returns the instructions of state, after following the assertions that hold before next.
func (d *dfa) resolve(state dfaState, next rune) (active []uint32) {
	if state.previous == noAssertions {
		return state.instructions
	}

	d.round++
	holding := syntax.EmptyOpContext(state.previous, next)
	for _, pc := range state.instructions {
		active = d.follow(active, pc, holding)
	}
	d.recordWidth(active)
	return active
}

// successor returns the instructions that are active after the automaton reads r in the given state.
func (d *dfa) successor(state []uint32, r rune) (next []uint32) {
	d.round++
	d.steps += 1 + len(state)
	for _, pc := range state {
		if inst := &d.program.Inst[pc]; inst.MatchRune(r) {
			next = d.follow(next, inst.Out, 0)
		}
	}
	return next
}

// follow appends the instructions that wait for a character and that pc leads to without consuming one.
// holding has the assertions that are known to hold.
func (d *dfa) follow(state []uint32, pc uint32, holding syntax.EmptyOp) []uint32 {
	if d.visited[pc] == d.round {
		return state
	}
	d.visited[pc] = d.round
	d.steps++

	inst := &d.program.Inst[pc]
	switch inst.Op {
	case syntax.InstAlt, syntax.InstAltMatch:
		return d.follow(d.follow(state, inst.Out, holding), inst.Arg, holding)
	case syntax.InstCapture, syntax.InstNop:
		return d.follow(state, inst.Out, holding)
	case syntax.InstEmptyWidth:
		if syntax.EmptyOp(inst.Arg)&^holding == 0 {
			return d.follow(state, inst.Out, holding)
		}
		if dependsOnNeighbors(*inst) {
			return append(state, pc)
		}
		return state
	case syntax.InstMatch, syntax.InstFail:
		return state
	default:
		return append(state, pc)
	}
}

// addState queues a set of active instructions for isSmall to explore, unless it is already known. previous is the
// last character read. It distinguishes states only if they have an assertion such as \b, which depends on it.
func (d *dfa) addState(instructions []uint32, previous rune) {
	slices.Sort(instructions)
	state := dfaState{instructions: instructions, previous: noAssertions}
	var key []byte
	for _, pc := range instructions {
		key = binary.AppendUvarint(key, uint64(pc))
		if d.program.Inst[pc].Op == syntax.InstEmptyWidth {
			state.previous = kindOf(previous)
			key = append(key, byte(state.previous))
		}
	}
	if d.states[string(key)] {
		return
	}

	d.states[string(key)] = true
	d.pending = append(d.pending, state)
	d.recordWidth(instructions)
}

func (d *dfa) recordWidth(active []uint32) {
	width := 0
	for _, pc := range active {
		width += d.sizes[pc]
	}
	d.width = max(d.width, width)
}
