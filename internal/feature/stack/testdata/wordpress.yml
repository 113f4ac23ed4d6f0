version: '3.1'
services:
  wordpress:
    image: wordpress
    restart: always
    ports:
      - 8080:80
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_USER: exampleuser
      WORDPRESS_DB_PASSWORD_FILE: /run/secrets/db_password
      WORDPRESS_DB_NAME: exampledb
    secrets: [db_password]
    volumes:
      - wordpress:/var/www/html
    depends_on: [db]
  db:
    image: mysql:8.0
    restart: on-failure:5
    command: '--default-authentication-plugin=mysql_native_password'
    environment:
      MYSQL_DATABASE: exampledb
      MYSQL_USER: exampleuser
      MYSQL_PASSWORD_FILE: /run/secrets/db_password
      MYSQL_RANDOM_ROOT_PASSWORD: '1'
    secrets:
      - source: db_password
        target: db_password
        uid: '999'
        gid: '999'
        mode: 0400
    volumes:
      - db:/var/lib/mysql
volumes:
  wordpress:
  db:
secrets:
  db_password:
    file: ./files/password.txt
