member:
  image: busybox:latest
  init: true
  environment:
    EDITION: "1.0"
    PASSWORD: ${PASSWORD}
  command:
    - sh
    - -c
    - |
      mkdir -p /www/cgi-bin
      echo "/cgi-bin:ring:$$PASSWORD" > /etc/httpd.conf
      echo "$$EDITION" > /www/index.html
      cat > /www/cgi-bin/members <<'END'
      #!/bin/sh
      printf 'Content-Type: text/plain\r\n\r\n'
      own=http://rancher-metadata/latest/self/service/containers
      for each in $$(wget -qO- $$own | cut -d= -f1); do
        echo "$$(wget -qO- $$own/$$each/name) has $$(wget -qO- http://$$(wget -qO- $$own/$$each/primary_ip)/)"
      done
      END
      chmod +x /www/cgi-bin/members
      exec httpd -f -h /www -c /etc/httpd.conf
balancer:
  image: rancher/load-balancer-service
  ports: ["${PORT}:80"]
  links: [member]
  labels: {io.rancher.scheduler.global: "true"}
