name: Ring
description: Web servers behind a balancer, which find each other through metadata
category: Examples
