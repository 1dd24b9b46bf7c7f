package leader

import (
	"context"

	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Client wraps c so that create, update, patch, delete and status writes fail if check returns an
// error.
func Client(c client.Client, check func(context.Context) error) client.Client {
	return &fencedClient{c, check}
}

type fencedClient struct {
	client.Client
	check func(context.Context) error
}

func (c *fencedClient) Create(ctx context.Context, o client.Object, opts ...client.CreateOption) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.Client.Create(ctx, o, opts...)
}

func (c *fencedClient) Update(ctx context.Context, o client.Object, opts ...client.UpdateOption) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.Client.Update(ctx, o, opts...)
}

func (c *fencedClient) Patch(ctx context.Context, o client.Object, p client.Patch, opts ...client.PatchOption) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.Client.Patch(ctx, o, p, opts...)
}

func (c *fencedClient) Delete(ctx context.Context, o client.Object, opts ...client.DeleteOption) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.Client.Delete(ctx, o, opts...)
}

func (c *fencedClient) Status() client.SubResourceWriter {
	return &fencedStatusWriter{c.Client.Status(), c.check}
}

type fencedStatusWriter struct {
	client.SubResourceWriter
	check func(context.Context) error
}

func (s *fencedStatusWriter) Patch(ctx context.Context, o client.Object, p client.Patch, opts ...client.SubResourcePatchOption) error {
	if err := s.check(ctx); err != nil {
		return err
	}
	return s.SubResourceWriter.Patch(ctx, o, p, opts...)
}

func (s *fencedStatusWriter) Update(ctx context.Context, o client.Object, opts ...client.SubResourceUpdateOption) error {
	if err := s.check(ctx); err != nil {
		return err
	}
	return s.SubResourceWriter.Update(ctx, o, opts...)
}
