apiVersion: v2
name: quorate
description: A cluster of Quorate's SQL database, or of its key-value store
type: application
# In the chart of a release, `cargo xtask dist` sets version and appVersion to those of the program.
version: 0.1.0
kubeVersion: ">=1.30.0-0"
