# Every type would list the members that it inherits from these.
apiRules:
- exclude:
    uidRegex: ^System\.(Object|ValueType)\.
    type: Member
