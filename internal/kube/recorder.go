package kube

// Recorder records Kubernetes events about objects of type T.
type Recorder[T any] interface {
	Event(object T, eventType, reason, message string)
}
