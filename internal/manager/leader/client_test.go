package leader

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"sigs.k8s.io/controller-runtime/pkg/client"
)

// unreachableClient panics on every request.
type unreachableClient struct{ client.Client }

func (c unreachableClient) Status() client.SubResourceWriter { return c.SubResource("status") }

func (unreachableClient) SubResource(string) client.SubResourceClient { return subResourceClient{} }

// The test visits the interfaces' methods, so that it notices when controller-runtime adds a kind of write.
func TestClientRefusesEveryWriteAfterFailedCheck(t *testing.T) {
	errNotLeader := errors.New("not the leader")
	c := Client(unreachableClient{}, func(context.Context) error { return errNotLeader })

	for name, writer := range map[string]reflect.Value{
		"object":      reflect.ValueOf(c).Convert(reflect.TypeFor[client.Writer]()),
		"status":      reflect.ValueOf(c.Status()).Convert(reflect.TypeFor[client.SubResourceWriter]()),
		"subresource": reflect.ValueOf(c.SubResource("token")).Convert(reflect.TypeFor[client.SubResourceWriter]()),
	} {
		for i := range writer.NumMethod() {
			if err := callWithZeroValues(writer.Method(i)); !errors.Is(err, errNotLeader) {
				t.Errorf("%s: %s returned %v, want %v", name, writer.Type().Method(i).Name, err, errNotLeader)
			}
		}
	}
}

// callWithZeroValues calls a write method without options, and returns its error.
func callWithZeroValues(method reflect.Value) (err error) {
	defer func() {
		if recover() != nil {
			err = errors.New("the write reached the wrapped client")
		}
	}()

	var args []reflect.Value
	for i := range method.Type().NumIn() - 1 {
		args = append(args, reflect.Zero(method.Type().In(i)))
	}
	err, _ = method.Call(args)[0].Interface().(error)
	return err
}
