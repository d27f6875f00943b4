image: released
# The release knows the latest level, so only a held cluster has a rise ahead.
sql: {holdFormatLevel: 1, locale: "", passwordSecret: my-password}
tls:
  source: secrets
  secrets: {peer: my-peer, server: my-server}
extraVolumes: []
extraVolumeMounts: []
