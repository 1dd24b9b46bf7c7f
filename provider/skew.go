package provider

import (
	"errors"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/skewclient"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/provider/contract"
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

const upgradeAdvice = "Upgrade the provider, or remove the setting."

// lackedSetting returns a Problem if l or its class has a setting of a newer version of Fairlead.
func (p *scope) lackedSetting(l *clusterv1.LoadBalancer) *diagnostic.Problem {
	if setting := skew.UnknownOf(l).Required; setting != "" {
		return diagnostic.Problemf(contract.ReasonNotSupported, "LoadBalancer %s: the provider's version lacks %s. %s",
			l.Name, setting, upgradeAdvice)
	}
	if p.class != nil && skew.UnknownOf(p.class).Required != "" {
		return diagnostic.Problemf(contract.ReasonNotSupported, "LoadBalancerClass %s: the provider's version lacks %s. %s",
			p.class.Name, skew.UnknownOf(p.class).Required, upgradeAdvice)
	}
	if problem := translate.LackedSetting(l); problem != nil { // The agent that copied l to the hub lacks a setting.
		return diagnostic.Problemf(contract.ReasonNotSupported, "LoadBalancer %s: %s.", l.Name, problem.Message)
	}
	return nil
}
