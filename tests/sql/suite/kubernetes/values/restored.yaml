mode: store
store: {restoreFrom: /backups/chosen}
backups: {keySecret: backup-key}
