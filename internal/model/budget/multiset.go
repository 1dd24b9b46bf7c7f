package budget

// multiset counts values. Most of the tracker's sets have a single value, for which a map would reserve room for
// eight. The zero value is empty.
type multiset[T comparable] struct {
	// first is meaningless while firstCount is 0. It is never in others.
	first      T
	firstCount int
	others     map[T]int
}

// add changes the count of a value by n, which may be negative.
func (m *multiset[T]) add(value T, n int) {
	_, isOther := m.others[value]
	if !isOther && (m.firstCount == 0 || m.first == value) {
		m.first = value
		m.firstCount += n
		return
	}

	if m.others == nil {
		m.others = map[T]int{}
	}
	m.others[value] += n
	if m.others[value] == 0 {
		delete(m.others, value)
	}
}

func (m multiset[T]) count(value T) int {
	if m.firstCount != 0 && m.first == value {
		return m.firstCount
	}
	return m.others[value]
}

func (m multiset[T]) isEmpty() bool { return m.firstCount == 0 && len(m.others) == 0 }

// all iterates over the values and their counts.
func (m multiset[T]) all(yield func(T, int) bool) {
	if m.firstCount != 0 && !yield(m.first, m.firstCount) {
		return
	}
	for value, count := range m.others {
		if !yield(value, count) {
			return
		}
	}
}
