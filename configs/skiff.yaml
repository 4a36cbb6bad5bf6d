# Each key is a `skiff server` flag without the leading dashes. The values shown are the defaults.
data-dir: /var/lib/skiff
bind-address: 0.0.0.0
https-port: 6443
cluster-cidr: 10.42.0.0/16
service-cidr: 10.43.0.0/16
datastore: sqlite
durability: full
# Retention of old object versions for `skiff history` and `skiff undo`, by age and by size.
history: 24h
history-bytes: 256Mi
snapshot-schedule: "0"   # interval between snapshots, such as 6h; "0" disables them
snapshot-retention: 5
# To include the cluster's keys, encrypt snapshots and upload them to S3 (docs/guides/backup-and-restore.md):
#   snapshot-passphrase-file: /etc/skiff/passphrase
#   snapshot-s3: s3://BUCKET/FOLDER
# Resources to encrypt at rest (docs/guides/secrets-encryption.md).
encrypt: [secrets]
# High availability (docs/guides/high-availability.md). On the first server:
#   cluster-init: true
# On the other servers:
#   server: https://FIRST:6443
#   token: skiff10::...
# Files in /etc/skiff.yaml.d override this one (docs/guides/install-and-upgrade.md).
