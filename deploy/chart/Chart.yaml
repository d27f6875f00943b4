apiVersion: v2
name: quorate
description: A cluster of Quorate's SQL database, or of its key-value store
type: application
version: 0.1.0
kubeVersion: ">=1.30.0-0"
