apiVersion: v2
name: fairlead-agent
description: The Fairlead agent, which connects a tenant cluster to a hub
version: 0.1.0
appVersion: v0.1.0
