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
            "instance": "r1n1"
          },
          "targets": [
            "10.30.1.1:29817"
          ]
        },
        {
          "labels": {
            "instance": "r1n2"
          },
          "targets": [
            "10.30.1.2:29817"
          ]
        },
        {
          "labels": {
            "instance": "r1n3"
          },
          "targets": [
            "10.30.1.3:29817"
          ]
        },
        {
          "labels": {
            "instance": "r2n1"
          },
          "targets": [
            "10.30.1.4:29817"
          ]
        },
        {
          "labels": {
            "instance": "r2n2"
          },
          "targets": [
            "10.30.1.5:29817"
          ]
        },
        {
          "labels": {
            "instance": "r2n3"
          },
          "targets": [
            "10.30.1.6:29817"
          ]
        },
        {
          "labels": {
            "instance": "r3n1"
          },
          "targets": [
            "10.30.1.7:29817"
          ]
        },
        {
          "labels": {
            "instance": "r3n2"
          },
          "targets": [
            "10.30.1.8:29817"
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
