# Without a version, as files are written today.
services:
  db:
    image: mariadb:10.6
    command: --transaction-isolation=READ-COMMITTED --log-bin=binlog --binlog-format=ROW
    volumes: [db:/var/lib/mysql]
    environment: [MYSQL_ROOT_PASSWORD=x, MYSQL_DATABASE=nextcloud]
  app:
    image: nextcloud:29-fpm
    volumes: [nextcloud:/var/www/html]
    environment: [MYSQL_HOST=db, "NEXTCLOUD_TRUSTED_DOMAINS=cloud.example.com www.example.com"]
  cron:
    image: nextcloud:29-fpm
    volumes: [nextcloud:/var/www/html]
    entrypoint: [/cron.sh]
  web:
    image: nginx:alpine
    ports: ["8080:80"]
    configs: [{source: nginx, target: /etc/nginx/nginx.conf}]
volumes: {db: , nextcloud: }
configs: {nginx: {file: files/nginx.conf}}
