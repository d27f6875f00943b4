sql:
  settings: {quorate.leader_zone: a, search_path: "shop, public"}
  accessRules: |
    hostssl all guest all reject
    hostssl all all   all scram-sha-256
