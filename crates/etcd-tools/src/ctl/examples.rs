//! Examples at the end of the help of frequently used commands.

/// `ctl` itself.
pub const CTL: &str = "\
Examples:
  kontiki ctl --endpoints=https://10.0.0.1:2379 --cacert=ca.crt --cert=client.crt --key=client.key member list
  export ETCDCTL_ENDPOINTS=10.0.0.1:2379,10.0.0.2:2379     then: kontiki ctl get greeting
  alias etcdctl='kontiki ctl'

Every global option except --tenant can also be set with an environment variable, such as ETCDCTL_CACERT for --cacert.";

pub const PUT: &str = "\
Examples:
  kontiki ctl put greeting 'Good morning'
  kontiki ctl put config/app < app.yaml
  kontiki ctl put session x --lease=694d7b2c9f1a3e05";

pub const GET: &str = "\
Examples:
  kontiki ctl get greeting
  kontiki ctl get config/ --prefix --keys-only
  kontiki ctl get '' --prefix --limit=10 -w json
  kontiki ctl get greeting --rev=17";

pub const DEL: &str = "\
Examples:
  kontiki ctl del greeting
  kontiki ctl del config/ --prefix --prev-kv";

pub const TXN: &str = "\
A transaction has three parts, each terminated by an empty line: the comparisons, the requests to run if all
comparisons succeed, and the requests to run otherwise.

Example:
  kontiki ctl txn <<'END'
  value(\"greeting\") = \"Good morning\"

  put greeting 'Good evening'

  get greeting

  END";

pub const WATCH: &str = "\
Examples:
  kontiki ctl watch config/ --prefix
  kontiki ctl watch greeting --rev=17
  kontiki ctl watch greeting -- sh -c 'echo \"$ETCD_WATCH_KEY is now $ETCD_WATCH_VALUE\"'";

pub const LEASE: &str = "\
Examples:
  kontiki ctl lease grant 60
  kontiki ctl lease keep-alive 694d7b2c9f1a3e05
  kontiki ctl lease timetolive 694d7b2c9f1a3e05 --keys";

pub const MEMBER: &str = "\
Examples:
  kontiki ctl member list -w table
  kontiki ctl member add m3 --learner --peer-urls=https://10.0.0.4:2380
  kontiki ctl member promote m3
  kontiki ctl member remove m1
  kontiki ctl member remove 8e9e05c52164694d

A member that has been added but not yet started has no name, so use its ID.";

pub const ENDPOINT: &str = "\
Examples:
  kontiki ctl endpoint health --cluster
  kontiki ctl endpoint status --cluster -w table";

pub const LOCK: &str = "\
Example:
  kontiki ctl lock backup -- ./backup.sh";

pub const MIRROR: &str = "\
Example:
  kontiki ctl make-mirror --prefix=config/ https://10.1.0.1:2379";

pub const AUTH: &str = "\
Example:
  kontiki ctl user add root
  kontiki ctl auth enable
  kontiki ctl --user=root auth status";

pub const USER: &str = "\
Examples:
  kontiki ctl user add alice
  kontiki ctl user grant-role alice reader
  kontiki ctl user get alice --detail";

pub const ROLE: &str = "\
Examples:
  kontiki ctl role add reader
  kontiki ctl role grant-permission reader read config/ --prefix";

pub const SNAPSHOT: &str = "\
Examples:
  kontiki snapshot save backup.db
  kontiki snapshot status backup.db -w table
  kontiki snapshot restore backup.db --data-dir=/var/lib/kontiki";

pub const RESTORE: &str = "\
Examples:
  kontiki snapshot restore backup.db --data-dir=/var/lib/kontiki

  For a three-member cluster, run this on each machine with that member's name and peer URL:
  kontiki snapshot restore backup.db --data-dir=/var/lib/kontiki --name=m0 \\
      --initial-advertise-peer-urls=https://10.0.0.1:2380 \\
      --initial-cluster=m0=https://10.0.0.1:2380,m1=https://10.0.0.2:2380,m2=https://10.0.0.3:2380";
