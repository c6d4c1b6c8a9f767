apiVersion: v2
name: voxmesh
description: The control nodes, POPs and gateway of a Voxmesh mesh that run in one Kubernetes cluster
type: application
version: 0.1.0
kubeVersion: ">=1.27.0-0"
