name: WordPress
description: Blogs and sites, with a MariaDB database.
version: "7"
category: Web
maintainer: Corral
projectURL: https://wordpress.org
