# Written by trilithd from the cluster file; changes here are undone.
{
  "bootstrap": {
    "dcs": {
      "loop_wait": 10,
      "maximum_lag_on_failover": 1048576,
      "postgresql": {
        "parameters": {
          "hot_standby": "on",
          "max_connections": 100,
          "max_locks_per_transaction": 64,
          "max_prepared_transactions": 0,
          "max_replication_slots": 10,
          "max_wal_senders": 10,
          "max_worker_processes": 8,
          "wal_level": "replica",
          "wal_log_hints": "on"
        },
        "use_pg_rewind": true,
        "use_slots": true
      },
      "retry_timeout": 10,
      "synchronous_mode": true,
      "synchronous_mode_strict": false,
      "ttl": 30
    },
    "initdb": [
      {
        "encoding": "UTF8"
      },
      {
        "locale": "C.UTF-8"
      },
      "data-checksums",
      {
        "auth-local": "peer"
      },
      {
        "auth-host": "scram-sha-256"
      }
    ]
  },
  "ctl": {
    "cacert": "/run/trilith/patroni/authority.pem",
    "certfile": "/run/trilith/patroni/node.pem",
    "insecure": false,
    "keyfile": "/run/trilith/patroni/node.key",
    "keyfile_password": "uyeNHTqYAOo9U4vN"
  },
  "log": {
    "format": "%(levelname)s: %(message)s",
    "level": "INFO"
  },
  "name": "n1",
  "namespace": "/patroni/",
  "postgresql": {
    "authentication": {
      "replication": {
        "password": "secret-of-postgres-replication",
        "sslcert": "/run/trilith/patroni/node.pem",
        "sslkey": "/run/trilith/patroni/node.key",
        "sslmode": "verify-full",
        "sslrootcert": "/run/trilith/patroni/authority.pem",
        "username": "replicator"
      },
      "rewind": {
        "password": "secret-of-postgres-rewind",
        "sslcert": "/run/trilith/patroni/node.pem",
        "sslkey": "/run/trilith/patroni/node.key",
        "sslmode": "verify-full",
        "sslrootcert": "/run/trilith/patroni/authority.pem",
        "username": "rewinder"
      },
      "superuser": {
        "password": "secret-of-postgres-superuser",
        "sslcert": "/run/trilith/patroni/node.pem",
        "sslkey": "/run/trilith/patroni/node.key",
        "sslmode": "verify-full",
        "sslrootcert": "/run/trilith/patroni/authority.pem",
        "username": "postgres"
      }
    },
    "bin_dir": "/run/trilith-versions/postgresql-bin",
    "connect_address": "10.41.1.1:5432",
    "data_dir": "/run/trilith-versions/postgresql-data/main",
    "listen": "10.41.1.1:5432",
    "parameters": {
      "log_destination": "stderr",
      "log_line_prefix": "%q%u@%d ",
      "logging_collector": "off",
      "password_encryption": "scram-sha-256",
      "shared_buffers": "131072kB",
      "ssl": "on",
      "ssl_ca_file": "/run/trilith/patroni/authority.pem",
      "ssl_cert_file": "/run/trilith/patroni/node.pem",
      "ssl_key_file": "/run/trilith/patroni/node.key",
      "ssl_min_protocol_version": "TLSv1.3",
      "temp_file_limit": "16777216kB",
      "unix_socket_directories": "/run/patroni",
      "unix_socket_permissions": "0700",
      "wal_receiver_timeout": "10s",
      "wal_sender_timeout": "10s"
    },
    "pg_hba": [
      "local all postgres peer map=node",
      "local replication postgres peer",
      "hostssl replication replicator 10.41.1.0/24 scram-sha-256 clientcert=verify-ca",
      "hostssl all all 10.41.1.0/24 scram-sha-256 clientcert=verify-ca",
      "hostssl replication replicator 10.42.1.0/24 scram-sha-256 clientcert=verify-ca",
      "hostssl all all 10.42.1.0/24 scram-sha-256 clientcert=verify-ca",
      "hostssl replication replicator fd41:1::/64 scram-sha-256 clientcert=verify-ca",
      "hostssl all all fd41:1::/64 scram-sha-256 clientcert=verify-ca",
      "hostssl replication replicator fd42:1::/64 scram-sha-256 clientcert=verify-ca",
      "hostssl all all fd42:1::/64 scram-sha-256 clientcert=verify-ca"
    ],
    "pg_ident": [
      "node postgres postgres",
      "node root postgres"
    ],
    "pgpass": "/run/patroni/pgpass",
    "remove_data_directory_on_diverged_timelines": true,
    "remove_data_directory_on_rewind_failure": true,
    "use_unix_socket": true,
    "use_unix_socket_repl": false
  },
  "restapi": {
    "allowlist": [
      "10.41.1.1",
      "10.41.1.2",
      "10.42.1.3"
    ],
    "cafile": "/run/trilith/patroni/authority.pem",
    "certfile": "/run/trilith/patroni/node.pem",
    "connect_address": "10.41.1.1:8008",
    "keyfile": "/run/trilith/patroni/node.key",
    "keyfile_password": "uyeNHTqYAOo9U4vN",
    "listen": "10.41.1.1:8008",
    "verify_client": "required"
  },
  "scope": "racks",
  "watchdog": {
    "mode": "off"
  },
  "zookeeper": {
    "auth_data": {
      "digest": "patroni:secret-of-zookeeper-patroni"
    },
    "cacert": "/run/trilith/patroni/authority.pem",
    "cert": "/run/trilith/patroni/zookeeper.pem",
    "hosts": [
      "10.41.1.1:2281",
      "10.41.1.2:2281",
      "10.42.1.3:2281"
    ],
    "key": "/run/trilith/patroni/zookeeper.key",
    "set_acls": {
      "CN=n1.racks.example.net": [
        "ALL"
      ],
      "CN=n2.racks.example.net": [
        "ALL"
      ],
      "CN=n3.racks.example.net": [
        "ALL"
      ]
    },
    "use_ssl": true,
    "verify": true
  }
}
