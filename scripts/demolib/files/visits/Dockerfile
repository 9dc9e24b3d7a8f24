# The lab's image of Redis has its client, and the web server of BusyBox.
FROM redis:alpine
COPY index.cgi /www/cgi-bin/
RUN chmod +x /www/cgi-bin/index.cgi
CMD ["httpd", "-f", "-h", "/www"]
