version: 2
updates:
  # This raises the ranges in pyproject.toml. Run scripts/lock on the branch to update the lock file.
  - package-ecosystem: pip
    directory: /
    schedule: {interval: monthly}
    groups:
      python: {patterns: ["*"]}
  - package-ecosystem: npm
    directory: /node/web
    schedule: {interval: monthly}
    groups:
      web: {patterns: ["*"]}
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    groups:
      actions: {patterns: ["*"]}
