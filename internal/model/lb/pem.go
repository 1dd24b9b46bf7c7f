package lb

import (
	"bytes"
	"encoding/pem"
	"regexp"
)

var (
	pemCommentLine = regexp.MustCompile(`(?m)^[ \t]*#.*$`)
	pemEndLine     = regexp.MustCompile(`-----END [A-Z0-9 ]+-----`)
)

// DecodePEM returns the content of the readable blocks of one type. firstDamaged is the position, starting at 1, of
// the first block of that type that pem.Decode would silently skip, or 0 if there is none.
func DecodePEM(text []byte, blockType string) (blocks [][]byte, firstDamaged int) {
	text = WithoutByteOrderMarks(text)
	for {
		block, rest := pem.Decode(text)
		if block == nil {
			rest = nil
		}
		isWanted := block != nil && block.Type == blockType

		// A damaged block leaves at least one of its two boundaries in the text that pem.Decode has skipped.
		boundaries := countBoundaries(text[:len(text)-len(rest)], blockType)
		if isWanted {
			boundaries -= 2
		}
		if boundaries > 0 && firstDamaged == 0 {
			firstDamaged = len(blocks) + 1
		}

		if block == nil {
			return blocks, firstDamaged
		}
		if isWanted {
			blocks = append(blocks, block.Bytes)
		}
		text = rest
	}
}

// countBoundaries counts the BEGIN and END lines of one type of block, except in comments.
func countBoundaries(text []byte, blockType string) int {
	if bytes.ContainsRune(text, '#') {
		text = pemCommentLine.ReplaceAll(text, nil)
	}
	return bytes.Count(text, []byte("BEGIN "+blockType+"-")) + bytes.Count(text, []byte("END "+blockType+"-"))
}

// WithoutByteOrderMarks removes the marks that some editors write at the start of a file, and that hide the next PEM
// block from most parsers. Concatenated files can have several.
func WithoutByteOrderMarks(text []byte) []byte {
	return bytes.ReplaceAll(text, []byte("\uFEFF"), nil)
}

// SeparatePEMBlocks repairs the concatenation of files that lack a final newline.
func SeparatePEMBlocks(text []byte) []byte {
	return pemEndLine.ReplaceAll(text, []byte("$0\n"))
}
