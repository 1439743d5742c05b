# The settings of this store of a sharded cluster. `man kontiki-store` lists all of them, and
# /usr/share/doc/kontiki/sharded/production.md leads through them. To check and to apply a change:
#
#     sudo -u kontiki kontiki store --config-file /etc/kontiki/store.yaml --check-config
#     sudo systemctl restart kontiki-store
#
# Without changes, this is a cluster of one store that only programs on this machine can reach.

data-dir: /var/lib/kontiki-store/data

listen: 127.0.0.1:2379
peer-listen: 127.0.0.1:2380

# For a cluster of several stores, set the addresses above, and list the same first stores everywhere, BEFORE the first start.
#join: 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379

# With three zones, the cluster survives the loss of one.
#zone: a

# Old versions of transactional keys are removed after this time. Transactions and change feeds cannot be older.
gc-keep: 24h

# Regular backups, to a folder that all stores share, or to s3://BUCKET/PREFIX. Credentials go into /etc/kontiki/environment.
#backup-to: /var/backups/kontiki
#backup-age-key-file: /etc/kontiki/backup.key

# TLS. The group kontiki must be able to read the files.
#cert-file: /etc/kontiki/store.crt
#key-file: /etc/kontiki/store.key
#trusted-ca-file: /etc/kontiki/ca.crt
#peer-cert-file: /etc/kontiki/store.crt
#peer-key-file: /etc/kontiki/store.key
#peer-trusted-ca-file: /etc/kontiki/ca.crt
#peer-cert-allowed-cn: store
