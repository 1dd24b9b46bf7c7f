// Package aliastable defines the ConfigMaps in which an agent tells its connectors what each alias stands for.
// Each key is the index of an alias, and each value a JSON object with at least the fields of tunnel.Target.
//
// Proxies address a Pod only by its alias, so a connector needs this table to find the real address. Start at
// Decode.
package aliastable

import (
	"encoding/json"
	"strconv"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	corev1 "k8s.io/api/core/v1"
)

const (
	// Label has the value "true" on the table's ConfigMaps.
	Label = "fairlead.dev/tunnel-aliases"
	// Selector is the label selector for the table's ConfigMaps.
	Selector = Label + "=true"
	// NamePrefix starts the name of each ConfigMap.
	NamePrefix = "fairlead-aliases-"

	shardSize = 256
)

// ShardName returns the name of the ConfigMap that holds an index.
func ShardName(index int) string {
	return NamePrefix + strconv.Itoa(index/shardSize)
}

// Entries decodes the values of the ConfigMaps by index. It skips those that are malformed or misplaced.
func Entries[T any](shards []corev1.ConfigMap) map[int]T {
	entries := map[int]T{}
	for _, shard := range shards {
		for key, value := range shard.Data {
			index, err := strconv.Atoi(key)
			if err != nil || index < tunneladdr.FirstTargetIndex || index > tunneladdr.LastTargetIndex || ShardName(index) != shard.Name {
				continue
			}
			var entry T
			if json.Unmarshal([]byte(value), &entry) == nil {
				entries[index] = entry
			}
		}
	}
	return entries
}

// Decode returns the targets that connectors may dial. It leaves out aliases that are only reserved.
func Decode(shards []corev1.ConfigMap) tunnel.Targets {
	targets := tunnel.Targets{}
	for index, target := range Entries[tunnel.Target](shards) {
		if target.Address.IsValid() && len(target.TCP)+len(target.UDP) > 0 {
			targets[index] = target
		}
	}
	return targets
}
