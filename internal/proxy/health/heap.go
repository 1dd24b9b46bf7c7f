package health

import "container/heap"

// entry is an element of an indexedHeap. It stores its own index, which is -1 while it is not in a
// heap.
type entry[T any] interface {
	comparable
	before(other T) bool
	heapIndex() *int
}

// indexedHeap implements heap.Interface and keeps each entry's index up to date.
type indexedHeap[T entry[T]] []T

func (p indexedHeap[T]) Len() int           { return len(p) }
func (p indexedHeap[T]) Less(i, j int) bool { return p[i].before(p[j]) }
func (p indexedHeap[T]) Swap(i, j int) {
	p[i], p[j] = p[j], p[i]
	*p[i].heapIndex(), *p[j].heapIndex() = i, j
}
func (p *indexedHeap[T]) Push(x any) {
	e := x.(T)
	*e.heapIndex() = len(*p)
	*p = append(*p, e)
}
func (p *indexedHeap[T]) Pop() any {
	last := len(*p) - 1
	e := (*p)[last]
	clear((*p)[last:])
	*p = (*p)[:last]
	*e.heapIndex() = -1
	return e
}

// updateHeap inserts or repositions e if belongs is true, and removes it otherwise.
func updateHeap[T entry[T]](p *indexedHeap[T], e T, belongs bool) {
	switch index := *e.heapIndex(); {
	case belongs && index < 0:
		heap.Push(p, e)
	case belongs:
		heap.Fix(p, index)
	case index >= 0:
		heap.Remove(p, index)
	}
}
