apiVersion: v2
name: voxmesh
description: The control nodes, POPs, gateway and workspace of a Voxmesh mesh that run in one Kubernetes cluster
type: application
version: 0.2.0
kubeVersion: ">=1.27.0-0"
