package aliases

// All namespaces of a cluster share the table. This file keeps one of them from filling it.

import (
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

const (
	maxAliases = tunneladdr.LastTargetIndex - tunneladdr.FirstTargetIndex + 1
	// maxPorts limits the ports of all aliases, which take memory in the agent and the connectors.
	maxPorts = 250_000
	// maxShardBytes is the API server's limit for a ConfigMap.
	maxShardBytes = v1.MaxSecretSize

	// shareFactor is how many times the free part of a resource a namespace may hold. A single namespace can thus
	// use four fifths. Taking an alias away would not help another namespace, because it stays reserved for an hour.
	shareFactor = 4

	// refusalRetry is how often sources publish again while a target is refused for lack of room.
	refusalRetry = 5 * time.Minute
)

// maxStoredDeadlines limits the draining ports of an alias whose deadlines are stored. A deadline takes
// nine times the room of its port, and a drain cannot be refused.
const maxStoredDeadlines = 8

// storedBytes returns an upper bound for the size of an alias in its ConfigMap, whichever of its ports drain.
func storedBytes(o owner, ports int) int {
	const (
		fixedBytes    = 200
		portBytes     = len(`65535,`)
		deadlineBytes = len(`"65535/TCP":"2006-01-02T15:04:05.999999999+07:00",`)
	)
	ownerBytes := len(o.Namespace) + len(o.Pod) + len(o.UID)
	// The name of a set is a label value.
	publisherBytes := len(`"publisher":"/",`) + len(o.Namespace) + validation.LabelValueMaxLength
	return fixedBytes + ownerBytes + publisherBytes + ports*portBytes + min(ports, maxStoredDeadlines)*deadlineBytes
}

// use is how much of a resource one namespace holds, and how much all of them do.
type use struct{ own, all int }

func (u use) plus(n int) use { return use{u.own + n, u.all + n} }

// withinShare is false for the namespace that holds the most before it is false for the others.
func (u use) withinShare(limit int) bool { return u.own <= shareFactor*(limit-u.all) }

// share tracks the use of the table by one namespace. Draining ports and reserved aliases count too.
type share struct {
	namespace      string
	aliases, ports use
	// shardBytes has an entry for each ConfigMap.
	shardBytes map[string]use
}

// shareOf adds up how many aliases, ports and ConfigMap bytes namespace uses, and how many all namespaces use.
// Publish needs both to keep one namespace from filling the table.
func (t *Table) shareOf(namespace string) *share {
	s := &share{namespace: namespace, shardBytes: map[string]use{}}
	for index, e := range t.entries {
		add := func(u use, n int) use {
			if e.Owner.Namespace == namespace {
				return u.plus(n)
			}
			return use{u.own, u.all + n}
		}
		shard := aliastable.ShardName(index)
		s.aliases = add(s.aliases, 1)
		s.ports = add(s.ports, e.portCount())
		s.shardBytes[shard] = add(s.shardBytes[shard], storedBytes(e.Owner, e.portCount()))
	}
	return s
}

// growth is what the table needs in addition for one target.
type growth struct{ aliases, ports, bytes int }

// check returns a problem if g exceeds the namespace's share of the whole table.
func (s *share) check(g growth) *diagnostic.Problem {
	if g.aliases > 0 && !s.aliases.plus(g.aliases).withinShare(maxAliases) {
		return diagnostic.Problemf(feedback.ReasonEndpointNotAllowed,
			"namespace %s has used up its share of the tunnel's %d aliases; publish fewer Pods, or replace them less often. "+
				"An alias is free again an hour after its Pod is gone", s.namespace, maxAliases)
	}
	if !s.ports.plus(g.ports).withinShare(maxPorts) {
		return diagnostic.Problemf(feedback.ReasonEndpointNotAllowed,
			"namespace %s has used up its share of the tunnel's %d ports, which count once for each Pod; %s", s.namespace, maxPorts, fewerPorts)
	}
	return nil
}

// checkShard returns a problem if g exceeds the namespace's share of the ConfigMap that holds an index.
func (s *share) checkShard(index int, g growth) *diagnostic.Problem {
	shard := aliastable.ShardName(index)
	if s.shardBytes[shard].plus(g.bytes).withinShare(maxShardBytes) {
		return nil
	}
	return diagnostic.Problemf(feedback.ReasonEndpointNotAllowed,
		"namespace %s has used up its share of the tunnel's ConfigMap %s/%s; %s", s.namespace, v1alpha1.SystemNamespace, shard, fewerPorts)
}

const fewerPorts = "publish fewer target ports or Pods. A removed port counts until its drain ends, after an hour or more"

func (s *share) take(index int, g growth) {
	shard := aliastable.ShardName(index)
	s.aliases = s.aliases.plus(g.aliases)
	s.ports = s.ports.plus(g.ports)
	s.shardBytes[shard] = s.shardBytes[shard].plus(g.bytes)
}
