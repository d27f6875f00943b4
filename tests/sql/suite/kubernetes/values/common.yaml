image: new
memory: 1Gi
spread: {zones: required}
rollout: {minReadySeconds: 2}
sql: {drainDelaySeconds: 1}
extraVolumes: [{name: backups, persistentVolumeClaim: {claimName: backups}}]
extraVolumeMounts: [{name: backups, mountPath: /backups}]
