image: released
sql: {holdFormatLevel: 3, passwordSecret: my-password}
tls:
  source: secrets
  secrets: {peer: my-peer, server: my-server}
extraVolumes: []
extraVolumeMounts: []
