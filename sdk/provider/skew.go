package provider

import (
	"errors"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/skewclient"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/sdk/contract"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
)

// NewCache is the value for the option NewCache of a provider's manager. The default cache would silently drop the
// settings of a newer version of Fairlead, which may restrict access. This one lets the controller refuse them.
//
// The controller needs all objects of Fairlead's kinds, so NewCache rejects default namespaces and selectors.
func NewCache(cfg *rest.Config, options cache.Options) (cache.Cache, error) {
	if len(options.DefaultNamespaces) > 0 || options.DefaultLabelSelector != nil || options.DefaultFieldSelector != nil {
		return nil, errors.New("provider.NewCache does not support default namespaces or selectors; use ByObject for your own kinds")
	}
	c, err := skewclient.NewCache(skew.Provider, metav1.NamespaceAll)(cfg, options)
	if err != nil {
		return nil, err
	}
	return recordingCache{c}, nil
}

// recordingCache shows Setup that a cache is from NewCache.
type recordingCache struct{ cache.Cache }

// lackedSetting returns a Problem if l or its class has a setting of a newer version of Fairlead.
func (p *scope) lackedSetting(l *clusterv1.LoadBalancer) *diagnostic.Problem {
	if problem := lackedSettingOf("LoadBalancer", l); problem != nil || p.class == nil {
		return problem
	}
	return lackedSettingOf("LoadBalancerClass", p.class)
}

func lackedSettingOf(kind string, o metav1.Object) *diagnostic.Problem {
	if setting := skew.UnknownOf(o).Required; setting != "" {
		return diagnostic.Problemf(contract.ReasonNotSupported,
			"%s %s: the provider's version lacks %s. Upgrade the provider, or remove the setting.", kind, o.GetName(), setting)
	}
	if problem := translate.LackedSetting(o); problem != nil { // The agent that wrote o lacks a setting.
		return diagnostic.Problemf(contract.ReasonNotSupported, "%s %s: %s.", kind, o.GetName(), problem.Message)
	}
	return nil
}
