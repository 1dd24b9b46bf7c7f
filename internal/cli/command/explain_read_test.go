package command

import (
	"context"
	"errors"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// failingLists has every Service, which reports NoTargets. Its lists are empty, unless fail returns an error.
type failingLists struct {
	client.Client

	fail func(client.ObjectList) error
}

func (c failingLists) List(_ context.Context, list client.ObjectList, _ ...client.ListOption) error {
	return c.fail(list)
}

func (failingLists) Get(_ context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	if s, ok := into.(*corev1.Service); ok {
		s.Namespace, s.Name = key.Namespace, key.Name
		s.Spec.Type = corev1.ServiceTypeLoadBalancer
		s.Status.Conditions = []metav1.Condition{
			{Type: feedback.ConditionProgrammed, Status: metav1.ConditionFalse, Reason: clusterv1.ReasonNoTargets},
		}
	}
	return nil
}

func hubWithoutTenants(err error) *inspect.Hub {
	return &inspect.Hub{Partial: true, Client: failingLists{fail: func(list client.ObjectList) error {
		if _, ok := list.(*v1alpha1.TenantList); ok {
			return err
		}
		return nil
	}}}
}

func TestExplainShowsTheServiceWithoutTheHub(t *testing.T) {
	key := types.NamespacedName{Namespace: "shop", Name: "web"}
	for name, c := range map[string]struct {
		err      error
		failures int
	}{
		"not a hub": {&meta.NoKindMatchError{}, 0},
		"forbidden": {apierrors.NewForbidden(corev1.Resource("tenants"), "", errors.New("denied")), 0},
		"timeout":   {context.DeadlineExceeded, 1},
	} {
		hub, flags := hubWithoutTenants(c.err), &tenantFlags{}
		objects, namespace, err := flags.read(t.Context(), hub, func(cluster *inspect.Tenant, o *inspect.Objects) error {
			return cluster.ReadService(t.Context(), key, o)
		})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		e := explain.Service(objects, namespace, key)
		if e.Served || !e.Partial || e.FirstFailure().Reason != clusterv1.ReasonNoTargets || len(hub.Failures) != c.failures {
			t.Errorf("%s: got %+v and the failures %v", name, e, hub.Failures)
		}
	}
}

func TestExplainContinuesAfterAFailedList(t *testing.T) {
	hub := hubWithoutTenants(context.DeadlineExceeded)
	objects, err := hub.ReadNamespace(t.Context(), "prod-eu")
	if err != nil || len(hub.Failures) != 1 || !slices.Equal(objects.Failed, []string{"tenants"}) {
		t.Errorf("got the error %v and the failures %v, want only the Tenants to be missing", err, hub.Failures)
	}
}

func TestExplainReadsEventsWithTheViewRole(t *testing.T) {
	cluster := &inspect.Tenant{Client: failingLists{fail: func(list client.ObjectList) error {
		switch list := list.(type) {
		case *eventsv1.EventList:
			return apierrors.NewForbidden(eventsv1.Resource("events"), "", errors.New("denied"))
		case *corev1.EventList:
			service := corev1.ObjectReference{Kind: "Service", Namespace: "shop", Name: "web"}
			list.Items = []corev1.Event{{InvolvedObject: service, Message: "the cause"}}
		}
		return nil
	}}}
	key := types.NamespacedName{Namespace: "shop", Name: "web"}
	objects := &inspect.Objects{HubUnread: "this context is not a hub"}
	if err := cluster.ReadService(t.Context(), key, objects); err != nil {
		t.Fatal(err)
	}

	e := explain.Service(objects, "", key)
	if len(e.Events) != 1 || e.Events[0].Message != "the cause" || len(e.EventsForbidden) > 0 {
		t.Errorf("got %+v, want the Service's event", e)
	}
}
