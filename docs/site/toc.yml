- name: Manual
  href: docs/
  topicHref: docs/README.md
- name: API
  href: api/
  topicHref: api/ShardForge.yml
- name: Changelog
  href: CHANGELOG.md
