package nft

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// elementsPerVerify limits the average number of elements that one call of Verify reads.
const elementsPerVerify = 1000

// ErrModified means that another program has changed or deleted a table.
var ErrModified = errors.New("modified by another program")

// Verifier detects changes that other programs make to a table. It reads only that table, and only
// after the ruleset has changed. It ignores the chains and sets that it was not given.
type Verifier struct {
	conn   *Conn
	table  Table
	sets   []*Set
	chains []Chain

	// encoding holds the hooks and rules as the kernel first reported them. It differs from what was
	// written in ways that depend on the kernel's version.
	encoding []byte
	// rulesAt and elementsAt are the generations that were last found intact. No generation is 0.
	rulesAt, elementsAt uint32
	// pause is the number of calls that skip the elements.
	pause int
}

// NewVerifier returns a Verifier for a table that was just written with the given chains. sets lists
// those whose elements Verify compares.
func NewVerifier(c *Conn, t Table, sets []*Set, chains []Chain) *Verifier {
	v := &Verifier{conn: c, table: t, sets: sets, chains: chains}
	_ = v.verifyRules() // This records the encoding. After a failure, Verify tries again.
	return v
}

// Verify returns ErrModified if the table has changed, or if its sets do not have exactly the expected
// elements. Other errors say nothing about the table. Call it periodically: the more elements a table
// has, the more calls skip them.
func (v *Verifier) Verify(expected func() map[*Set][]Element) error {
	err := v.verify(expected)
	if errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("%w: %w", ErrModified, err)
	}
	return err
}

// VerifyRules is Verify for a Verifier without sets. Its cost does not depend on the table's elements.
func (v *Verifier) VerifyRules() error {
	return v.Verify(func() map[*Set][]Element { return nil })
}

// verify checks whether another program has changed the table's rules or elements. It skips each check if the
// generation, the kernel's change counter for the whole ruleset, is the same as when that check last passed.
// After it has read large sets, it also skips the elements for some calls (pause), to limit the cost.
func (v *Verifier) verify(expected func() map[*Set][]Element) error {
	if err := v.conn.connect(); err != nil {
		return err
	}
	generation, err := Generation(v.conn.socket)
	if err != nil {
		return err
	}

	if generation != v.rulesAt {
		if err := v.verifyRules(); err != nil {
			return err
		}
		v.rulesAt = generation
	}

	if v.pause > 0 {
		v.pause--
		return nil
	}
	if generation != v.elementsAt {
		if err := v.verifyElements(expected()); err != nil {
			return err
		}
		v.elementsAt = generation
	}
	return nil
}

// verifyRules returns ErrModified if the table's flags, hooks or rules have changed. Its first successful call
// records the kernel's encoding of the chains, with which later calls compare.
func (v *Verifier) verifyRules() error {
	table, err := v.conn.get(unix.NFT_MSG_GETTABLE, v.table.Family, v.table.attrs())
	if err != nil {
		return fmt.Errorf("reading the table: %w", err)
	}
	if !bytes.Equal(table.Find(unix.NFTA_TABLE_FLAGS), Host32(0)) {
		return fmt.Errorf("the table's flags were %w", ErrModified)
	}

	var encoding []byte
	for _, c := range v.chains { // A dump of chains would include those of other tables.
		chain, err := v.readChain(c)
		if err != nil {
			return fmt.Errorf("chain %s: %w", c.Name, err)
		}
		encoding = append(encoding, chain...)
	}

	if v.encoding != nil && !bytes.Equal(encoding, v.encoding) {
		return fmt.Errorf("a chain was %w", ErrModified)
	}
	v.encoding = encoding
	return nil
}

// readChain returns the hook and the rules of a chain, without the counters in its rules. verifyRules compares
// the result with an earlier one to detect changes by other programs. Counters are left out because traffic
// changes them.
func (v *Verifier) readChain(c Chain) ([]byte, error) {
	chain, err := v.conn.get(unix.NFT_MSG_GETCHAIN, v.table.Family, v.table.chainAttrs(c.Name))
	if err != nil {
		return nil, err
	}
	encoding := slices.Concat(chain.Find(unix.NFTA_CHAIN_HOOK), chain.Find(unix.NFTA_CHAIN_POLICY))

	rules := 0
	err = v.conn.dump(unix.NFT_MSG_GETRULE, v.table.Family, v.table.ruleAttrs(c.Name), func(_ uint8, rule nl.Attrs) {
		rules++
		for _, expression := range rule.Find(unix.NFTA_RULE_EXPRESSIONS).All() {
			if !isCounter(expression) {
				encoding = append(encoding, expression...)
			}
		}
	})
	if err == nil && rules != len(c.Rules) {
		return nil, ErrModified
	}
	return encoding, err
}

// verifyElements returns ErrModified unless each set has exactly the expected elements. Reading large sets is slow,
// so it makes the next calls of Verify skip them.
func (v *Verifier) verifyElements(expected map[*Set][]Element) error {
	count := 0
	for _, s := range v.sets {
		elements, err := v.conn.Elements(v.table, s)
		if err != nil {
			return fmt.Errorf("reading set %s: %w", s.Name, err)
		}
		if !maps.Equal(valuesByKey(elements), valuesByKey(expected[s])) {
			return fmt.Errorf("set %s was %w", s.Name, ErrModified)
		}
		count += len(elements)
	}
	v.pause = count / elementsPerVerify
	return nil
}

func valuesByKey(elements []Element) map[string]string {
	values := make(map[string]string, len(elements))
	for _, e := range elements {
		values[string(e.Key)] = string(e.Value)
	}
	return values
}
