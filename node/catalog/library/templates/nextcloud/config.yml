name: Nextcloud
description: Files, calendars and contacts, with a PostgreSQL database.
version: "31.0.6"
category: Productivity
maintainer: Corral
projectURL: https://nextcloud.com
