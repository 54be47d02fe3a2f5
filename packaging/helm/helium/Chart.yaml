apiVersion: v2
name: helium
description: Serverless PostgreSQL with branching
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.27.0-0"
