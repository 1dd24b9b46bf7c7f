package install

import (
	"context"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// pageSize keeps the responses of a large cluster within the limits of ConnectUntrusted.
const pageSize = 25

// eachItem lists objects page by page and calls do for each one, until it fails. empty selects the
// kind, and is not modified. c must not read from a cache.
func eachItem[T client.Object](ctx context.Context, c client.Reader, empty client.ObjectList, do func(T) error) error {
	request := &client.ListOptions{Limit: pageSize}
	for {
		page := empty.DeepCopyObject().(client.ObjectList)
		if err := c.List(ctx, page, request); err != nil {
			return err
		}
		if err := meta.EachListItem(page, func(o runtime.Object) error { return do(o.(T)) }); err != nil {
			return err
		}

		request.Continue = page.GetContinue()
		if request.Continue == "" {
			return nil
		}
	}
}
