name: WordPress
description: Blogs and sites, with a MariaDB database.
version: "6.8.1"
category: Web
maintainer: Corral
projectURL: https://wordpress.org
