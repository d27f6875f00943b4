sql:
  settings: {quorate.leader_zone: a}
  accessRules: |
    hostssl all guest all reject
    hostssl all all   all scram-sha-256
