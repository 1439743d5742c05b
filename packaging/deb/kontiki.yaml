# The settings of this member. `man kontiki-server` lists all of them. To check and to apply a change:
#
#     sudo -u kontiki kontiki server --config-file /etc/kontiki/kontiki.yaml --check-config
#     sudo systemctl restart kontiki
#
# Without changes, this is a cluster of one member that only programs on this machine can reach.

name: m0
data-dir: /var/lib/kontiki/data

listen-client-urls: http://127.0.0.1:2379
advertise-client-urls: http://127.0.0.1:2379
listen-peer-urls: http://127.0.0.1:2380
initial-advertise-peer-urls: http://127.0.0.1:2380

# For a cluster of several members, set the name and the addresses above, and list all members, BEFORE the first start.
#initial-cluster: m0=http://10.0.0.1:2380,m1=http://10.0.0.2:2380,m2=http://10.0.0.3:2380

# History grows until it is compacted. Kubernetes compacts by itself; for other clients, keep one hour:
#auto-compaction-retention: 1h

# Regular backups, to a folder or to s3://BUCKET/PREFIX. Credentials go into /etc/kontiki/environment.
#backup-to: /var/backups/kontiki

# TLS, for addresses that begin with https://. The group kontiki must be able to read the files.
#client-transport-security:
#  cert-file: /etc/kontiki/member.crt
#  key-file: /etc/kontiki/member.key
#  trusted-ca-file: /etc/kontiki/ca.crt
#  client-cert-auth: true
#peer-transport-security:
#  cert-file: /etc/kontiki/member.crt
#  key-file: /etc/kontiki/member.key
#  trusted-ca-file: /etc/kontiki/ca.crt
#  client-cert-auth: true
