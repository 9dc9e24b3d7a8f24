# Scrapes all hosts of a Corral cluster. Replace HOST and ACCESS_KEY, and put these files beside this one:
#   corral.secret     the secret key of `node apikey create prometheus --metrics --admin`
#   corral-ca.pem     the cluster's CA; remove both tls_config if the API has a public certificate
#   corral.rules.yml  from /metrics/corral.rules.yml
rule_files:
  - corral.rules.yml

scrape_configs:
  - job_name: corral
    scrape_interval: 30s
    scheme: https
    tls_config: &tls
      ca_file: corral-ca.pem
    basic_auth: &key
      username: ACCESS_KEY
      password_file: corral.secret
    # Repeat this entry for a second host, so that Prometheus can start while the first one is down.
    http_sd_configs:
      - url: https://HOST:8080/metrics/hosts
        tls_config: *tls
        basic_auth: *key
