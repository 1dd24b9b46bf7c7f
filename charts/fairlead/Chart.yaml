apiVersion: v2
name: fairlead
description: A Fairlead hub, with proxies and an agent for the hub's own Services
version: 0.1.0
appVersion: v0.1.0
