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
            "instance": "alder"
          },
          "targets": [
            "[fd40::a]:29817"
          ]
        },
        {
          "labels": {
            "instance": "birch"
          },
          "targets": [
            "[fd40::b]:29817"
          ]
        },
        {
          "labels": {
            "instance": "cedar"
          },
          "targets": [
            "[fd40::c]:29817"
          ]
        },
        {
          "labels": {
            "instance": "douglas"
          },
          "targets": [
            "[fd40::d]:29817"
          ]
        },
        {
          "labels": {
            "instance": "elm"
          },
          "targets": [
            "[fd40::17]:29817"
          ]
        },
        {
          "labels": {
            "instance": "fir"
          },
          "targets": [
            "[fd40::12c]:29817"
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
