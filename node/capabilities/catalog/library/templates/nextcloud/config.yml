name: Nextcloud
description: Files, calendars and contacts, with a PostgreSQL database.
version: "34"
category: Productivity
maintainer: Corral
projectURL: https://nextcloud.com
