apiVersion: v2
name: meridian
description: One region of Meridian, a multi-region container registry
type: application
version: 0.8.0
appVersion: 0.8.0
keywords: [registry, oci, replication]
