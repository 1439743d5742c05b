# Configuration file for this store of a sharded cluster. `man kontiki-store` lists all options, and
# /usr/share/doc/kontiki/docs/sharded/production.md describes a production setup. To validate and apply a change:
#
#     sudo -u kontiki kontiki store --config-file /etc/kontiki/store.yaml --check-config
#     sudo systemctl restart kontiki-store
#
# As shipped, this file runs a single-store cluster that is reachable only from this machine.

data-dir: /var/lib/kontiki-store/data

listen: 127.0.0.1:2379
peer-listen: 127.0.0.1:2380

# For a multi-store cluster, set the addresses above and list the same initial stores on every store BEFORE the first
# start.
#join: 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379

# The availability zone of this store. A cluster that spans three zones survives the loss of one zone.
#zone: a

# Garbage collection removes old versions of transactional keys after this duration. Transactions and change feeds
# cannot read further back than that.
gc-keep: 24h

# Scheduled backups, to a directory shared by all stores or to s3://BUCKET/PREFIX. Put S3 credentials in
# /etc/kontiki/environment.
#backup-to: /var/backups/kontiki
#backup-age-key-file: /etc/kontiki/backup.key

# TLS. The files must be readable by the group kontiki.
#cert-file: /etc/kontiki/store.crt
#key-file: /etc/kontiki/store.key
#trusted-ca-file: /etc/kontiki/ca.crt
#peer-cert-file: /etc/kontiki/store.crt
#peer-key-file: /etc/kontiki/store.key
#peer-trusted-ca-file: /etc/kontiki/ca.crt
#peer-cert-allowed-cn: store
