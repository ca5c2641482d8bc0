# The Helm chart of Tenure. docs/operations/kubernetes.md explains how to use it.
apiVersion: v2
name: tenure
description: A lease server with etcd's API, with scheduled backups and an agent that serves the console
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.27.0-0"
