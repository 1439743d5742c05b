// Terms that readers search for, and the pages that answer them. Paths are relative to docs/.
//
// Each entry of a list must be among the first three results. `a|b` accepts either page. If a term fails, use it in
// the page's title or in a heading: the search ranks headings above body text, and short headings above long ones.
export const SEARCH_TERMS = {
  "disaster recovery": ["etcd/runbooks", "sharded/runbooks"],
  "point-in-time recovery": ["etcd/restore|sharded/restore"],
  "PITR": ["etcd/restore|sharded/restore"],
  "quorum loss": ["etcd/runbooks/quorum-lost", "sharded/runbooks/quorum-lost"],
  "lost quorum": ["etcd/runbooks/quorum-lost|sharded/runbooks/quorum-lost"],
  "split brain": ["etcd/runbooks/split-brain"],
  "data corruption": ["etcd/runbooks/data-corruption", "sharded/runbooks/data-corruption"],
  "disk full": ["etcd/runbooks/disk-full"],
  "clock skew": ["etcd/runbooks/clock-skew", "sharded/runbooks/clock-skew"],

  "request timed out": ["faq"],
  "context deadline exceeded": ["faq"],
  "etcdserver: no leader": ["faq"],
  "database space exceeded": ["faq|etcd/runbooks/disk-full"],
  "required revision has been compacted": ["faq"],
  "too many requests": ["faq"],
  "request is too large": ["faq"],

  "production": ["etcd/bootstrap", "deploy"],
  "monitoring": ["monitoring"],
  "high availability": ["concepts/high-availability"],
  "multi-tenancy": ["concepts/tenants|etcd/tenants"],
  "rate limit": ["etcd/tenants/isolate"],
  "CDC": ["sharded/change-feed"],
  "change data capture": ["sharded/change-feed"],
  "glossary": ["concepts/glossary"],

  "mTLS": ["etcd/tls", "sharded/tls"],
  "RBAC": ["etcd/access-control", "sharded/access"],
  "renew certificates": ["sharded/renew-certificates"],

  "hardware requirements": ["hardware"],
  "migration": ["etcd/move-from-etcd"],
  "migrate from TiKV": ["sharded/move-from-tikv"],
  "rolling upgrade": ["etcd/upgrade|sharded/upgrade"],
  "replace member": ["etcd/replace-member"],
  "clone cluster": ["etcd/clone-cluster", "sharded/clone-cluster"],
  "move data directory": ["etcd/move-data-directory", "sharded/move-data-directory"],
  "compaction": ["etcd/compaction"],
  "garbage collection": ["sharded/garbage-collection"],
  "JuiceFS": ["sharded/connect-clients"],

  "configuration reference": ["reference/configuration"],
  "metrics reference": ["reference/metrics"],
  "--heartbeat-interval": ["reference/commands/server|reference/configuration"],
  "etcd_server_has_leader": ["reference/metrics"],
};
