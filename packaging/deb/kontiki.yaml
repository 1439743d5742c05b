# Configuration file for this member. `man kontiki-server` lists all options. To validate and apply a change:
#
#     sudo -u kontiki kontiki server --config-file /etc/kontiki/kontiki.yaml --check-config
#     sudo systemctl restart kontiki
#
# As shipped, this file runs a single-member cluster that is reachable only from this machine.

name: m0
data-dir: /var/lib/kontiki/data

listen-client-urls: http://127.0.0.1:2379
advertise-client-urls: http://127.0.0.1:2379
listen-peer-urls: http://127.0.0.1:2380
initial-advertise-peer-urls: http://127.0.0.1:2380

# For a multi-member cluster, set the name and the URLs above and list all initial members BEFORE the first start.
#initial-cluster: m0=http://10.0.0.1:2380,m1=http://10.0.0.2:2380,m2=http://10.0.0.3:2380

# The revision history grows until it is compacted. Kubernetes compacts it automatically. With other clients, enable
# auto-compaction, for example to keep one hour of history:
#auto-compaction-retention: 1h

# Scheduled backups, to a directory or to s3://BUCKET/PREFIX. Put S3 credentials in /etc/kontiki/environment.
#backup-to: /var/backups/kontiki

# TLS, for URLs that start with https://. The files must be readable by the group kontiki.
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

# To host tenants, enable TLS as above, with a separate CA for the peers, and then strict identity mode. It rejects every
# client certificate that belongs neither to a tenant nor to one of these administrators. Include the name in
# member.crt, with which `kontiki doctor --config-file` connects.
#admin-cert-cn: root,m0
# Reject requests for keys that select no tenant, instead of serving them from the default tenant.
#require-tenant: true
#tenant-ports: 24000-24999
