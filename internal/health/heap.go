package health

import "container/heap"

// entry is an element of an indexedHeap. It stores its own index, which is -1 while it is not in a
// heap.
type entry[T any] interface {
	comparable
	before(other T) bool
	place() *int
}

// indexedHeap implements heap.Interface and keeps each entry's index up to date.
type pile[T entry[T]] []T

func (p pile[T]) Len() int           { return len(p) }
func (p pile[T]) Less(i, j int) bool { return p[i].before(p[j]) }
func (p pile[T]) Swap(i, j int) {
	p[i], p[j] = p[j], p[i]
	*p[i].place(), *p[j].place() = i, j
}
func (p *pile[T]) Push(x any) {
	e := x.(T)
	*e.place() = len(*p)
	*p = append(*p, e)
}
func (p *pile[T]) Pop() any {
	last := len(*p) - 1
	e := (*p)[last]
	clear((*p)[last:])
	*p = (*p)[:last]
	*e.place() = -1
	return e
}

// updateHeap inserts or repositions e if belongs is true, and removes it otherwise.
func sort[T entry[T]](p *pile[T], e T, belongs bool) {
	switch at := *e.place(); {
	case belongs && at < 0:
		heap.Push(p, e)
	case belongs:
		heap.Fix(p, at)
	case at >= 0:
		heap.Remove(p, at)
	}
}
