apiVersion: v2
name: annals
description: An immutable, time-aware Datalog database for clusters
type: application
version: 0.7.0
appVersion: 0.3.0
kubeVersion: ">=1.28.0-0"
keywords: [database, datalog, raft, immutable]
icon: data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 32 32'%3E%3Cpath d='M5 27 16 5l11 22M10 18h12' fill='none' stroke='%23334' stroke-width='4'/%3E%3C/svg%3E
maintainers:
  - name: The Annals authors
