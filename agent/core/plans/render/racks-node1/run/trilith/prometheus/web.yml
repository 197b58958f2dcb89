# Written by trilithd from the cluster file; changes here are undone.
{
  "tls_server_config": {
    "cert_file": "/run/trilith/prometheus/node.pem",
    "client_auth_type": "RequireAndVerifyClientCert",
    "client_ca_file": "/run/trilith/prometheus/authority.pem",
    "key_file": "/run/trilith/prometheus/node.key",
    "min_version": "TLS13"
  }
}
