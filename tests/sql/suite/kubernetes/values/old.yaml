image: released
sql: {locale: "", passwordSecret: my-password}
tls:
  source: secrets
  secrets: {peer: my-peer, server: my-server}
extraVolumes: []
extraVolumeMounts: []
