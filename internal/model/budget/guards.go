package budget

import (
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

const (
	// Tenants cannot simplify guards, so a DFA can be about as large as RE2's cache allows.
	maxGuardStates = 7000
	maxGuardSteps  = 2_000_000
	// parseSteps is the work to parse one byte of a guard.
	parseSteps = 4
	// deriveSteps is the work to derive one byte of a guard.
	deriveSteps = 16
	// maxDerivedBytes ends the derivation of a Route's guards, each of which copies its rule's expression.
	maxDerivedBytes = 1 << 20

	// For each slash of a path, its guard has this many DFA states, and active instructions. A parameter can
	// end at an escaped slash or continue past it, so each slash also doubles the states.
	separatorStates = 10
	separatorWidth  = 3

	// A host has at most one guard for dot segments. The hosts of a route table share its expression.
	dotGuardBytes      = 704
	dotGuardTableBytes = 18 << 10
	dotGuardTime       = ruleTime + lb.MaxPathBytes*dfaStepTime
)

// load is the cost of some rules.
type load struct {
	base cost
	// guards applies only to a host whose rules have more than one audience.
	guards cost
}

func (l load) plus(other load) load {
	return load{l.base.plus(other.base), l.guards.plus(other.guards)}
}

func (l load) times(n int) load { return load{l.base.times(n), l.guards.times(n)} }

// copied returns the load on n sockets. A request meets only one of the copies.
func (l load) copied(n int64) load {
	l.base.bytes *= n
	l.guards.bytes *= n
	return l
}

// audience identifies the clients that a rule allows.
type audience string

const nobody audience = "nobody"

func audienceOf(rule *lb.Rule) audience {
	if rule.RefusesAll() {
		return nobody
	}
	return audience(rule.Audience())
}

// addGuards adds to c the memory and time of the guards that may be generated for a rule, so that they count
// toward the tenant's budget. It only estimates them. If the analysis of the Route has already taken too much
// work, a regular expression gets a prohibitive cost instead.
func (m *measurer) addGuards(c *ruleCost, rule *lb.Rule) {
	if rule.PathType == lb.PathRegex && (m.stopped || m.derivedBytes > maxDerivedBytes) {
		c.match = c.match.plus(searchPath(rule.Path, largeExpression(regex.MaxProgramSize))) // No host can afford this.
		return
	}

	step := m.conditions(&rule.Match)
	guards := rule.PossibleGuards()
	m.derivedBytes += len(rule.Path) * (1 + len(guards.Captures) + len(guards.Narrowed))
	c.dotGuard = guards.DotSegments
	c.captureSteps = len(guards.Captures)
	c.spellingSteps = len(guards.Spellings)

	for _, text := range guards.Captures {
		c.captures = c.captures.plus(step).plus(searchPath(text, m.guardExpression(text)))
	}
	for _, text := range guards.Spellings {
		if _, known := m.spellings[text]; !known {
			m.spellings[text] = m.spellingExpression(text)
		}
		if rule.PathType == lb.PathRegex {
			m.derivedBytes += len(text)
		}
		c.spellings = c.spellings.plus(step).plus(searchPath(text, m.spellings[text]))
	}
	if len(guards.Narrowed) == 0 {
		return
	}

	// These steps replace the rule and its captures, so only the excess counts.
	var narrowed cost
	for _, text := range guards.Narrowed {
		narrowed = narrowed.plus(step).plus(searchPath(text, m.guardExpression(text)))
	}
	c.match.bytes = max(c.match.bytes, narrowed.bytes-c.captures.bytes)
	c.match.time = max(c.match.time, narrowed.time-c.captures.time)
}

func searchPath(text string, e expression) cost {
	return cost{e.bytes + textBytes(text), lb.MaxPathBytes * e.match}
}

// guardStates returns the regex.ProgramSize of a guard and the states of its DFA, which are 0 if it is large.
func (m *measurer) guardStates(text string) (size, states int) {
	if m.stopped || m.guardSteps > maxAnalyzedBytes {
		return regex.MaxProgramSize, 0
	}

	d := &dfa{maxStates: maxGuardStates, maxSteps: maxGuardSteps}
	size, small := d.construct(text)
	m.guardSteps += len(text)*parseSteps + d.steps
	if !small {
		return size, 0
	}
	return size, len(d.states)
}

// guardExpression returns the cost of a guard's regular expression. If that alone is far over the time limit, it
// stops the analysis of further expressions, because the Route will be rejected anyway.
func (m *measurer) guardExpression(text string) expression {
	size, states := m.guardStates(text)
	if states > 0 {
		return smallGuard(size, states)
	}

	e := largeExpression(size)
	if searchPath(text, e).time > 2*maxMatchTime { // The Route cannot fit, even with the reserve for refusals.
		m.stopped = true
	}
	return e
}

// spellingExpression estimates Envoy's memory and matching time for a guard that matches the other spellings
// of a restricted path. Building the whole automaton (DFA) takes too long, so it analyzes the guard with plain
// slashes and extrapolates from their number.
func (m *measurer) spellingExpression(text string) expression {
	if m.stopped || m.guardSteps > maxAnalyzedBytes {
		return largeExpression(regex.MaxProgramSize)
	}

	size := m.sizeOf(text)
	plainSize, states := m.guardStates(lb.ReplaceSeparators(text, "/"))
	if states == 0 {
		return largeExpression(size)
	}

	// Unlike a count in the text, this includes repetitions.
	separators := max(m.sizeOf(lb.ReplaceSeparators(text, "//"))-plainSize, 1)
	states += separators * separatorStates
	if states <= maxGuardStates>>separators {
		return smallGuard(size, states<<separators)
	}
	return expression{bytes: dfaCacheBytes, match: time.Duration(separators*separatorWidth) * nfaStepTime}
}

func smallGuard(size, states int) expression {
	return expression{bytes: int64(expressionBytes + size*instructionBytes + states*dfaStateBytes), match: dfaStepTime}
}

func (m *measurer) sizeOf(text string) int {
	m.guardSteps += len(text) * parseSteps

	re, err := regex.ParseAccepted(text)
	if err != nil {
		return regex.MaxProgramSize
	}
	return regex.ProgramSize(re)
}
