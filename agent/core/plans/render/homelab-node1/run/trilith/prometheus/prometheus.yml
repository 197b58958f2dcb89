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
            "instance": "hv1"
          },
          "targets": [
            "10.10.0.1:29817"
          ]
        },
        {
          "labels": {
            "instance": "hv2"
          },
          "targets": [
            "10.10.0.2:29817"
          ]
        },
        {
          "labels": {
            "instance": "hv3"
          },
          "targets": [
            "10.10.0.3:29817"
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
