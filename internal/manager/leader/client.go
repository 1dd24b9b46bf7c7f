package leader

import (
	"context"

	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Client wraps c so that every write, also to a subresource, fails if check returns an error.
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

func (c *fencedClient) Apply(ctx context.Context, o runtime.ApplyConfiguration, opts ...client.ApplyOption) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.Client.Apply(ctx, o, opts...)
}

func (c *fencedClient) Delete(ctx context.Context, o client.Object, opts ...client.DeleteOption) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.Client.Delete(ctx, o, opts...)
}

func (c *fencedClient) DeleteAllOf(ctx context.Context, o client.Object, opts ...client.DeleteAllOfOption) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.Client.DeleteAllOf(ctx, o, opts...)
}

func (c *fencedClient) Status() client.SubResourceWriter {
	return &fencedSubResourceWriter{c.Client.Status(), c.check}
}

func (c *fencedClient) SubResource(name string) client.SubResourceClient {
	subResource := c.Client.SubResource(name)
	return subResourceClient{subResource, &fencedSubResourceWriter{subResource, c.check}}
}

type subResourceClient struct {
	client.SubResourceReader
	client.SubResourceWriter
}

type fencedSubResourceWriter struct {
	client.SubResourceWriter
	check func(context.Context) error
}

func (s *fencedSubResourceWriter) Create(ctx context.Context, o, subResource client.Object, opts ...client.SubResourceCreateOption) error {
	if err := s.check(ctx); err != nil {
		return err
	}
	return s.SubResourceWriter.Create(ctx, o, subResource, opts...)
}

func (s *fencedSubResourceWriter) Apply(ctx context.Context, o runtime.ApplyConfiguration, opts ...client.SubResourceApplyOption) error {
	if err := s.check(ctx); err != nil {
		return err
	}
	return s.SubResourceWriter.Apply(ctx, o, opts...)
}

func (s *fencedSubResourceWriter) Patch(ctx context.Context, o client.Object, p client.Patch, opts ...client.SubResourcePatchOption) error {
	if err := s.check(ctx); err != nil {
		return err
	}
	return s.SubResourceWriter.Patch(ctx, o, p, opts...)
}

func (s *fencedSubResourceWriter) Update(ctx context.Context, o client.Object, opts ...client.SubResourceUpdateOption) error {
	if err := s.check(ctx); err != nil {
		return err
	}
	return s.SubResourceWriter.Update(ctx, o, opts...)
}
