# Written by trilithd from the cluster file; changes here are undone.
{
  "global": {
    "scrape_interval": "15s"
  },
  "scrape_configs": [
    {
      "job_name": "trilith",
      "scheme": "https",
      "static_configs": [
        {
          "labels": {
            "instance": "n1"
          },
          "targets": [
            "10.41.1.1:29817"
          ]
        },
        {
          "labels": {
            "instance": "n2"
          },
          "targets": [
            "10.41.1.2:29817"
          ]
        },
        {
          "labels": {
            "instance": "n3"
          },
          "targets": [
            "10.42.1.3:29817"
          ]
        }
      ],
      "tls_config": {
        "ca_file": "/run/trilith/prometheus/authority.pem",
        "cert_file": "/run/trilith/prometheus/node.pem",
        "key_file": "/run/trilith/prometheus/node.key"
      }
    }
  ]
}
