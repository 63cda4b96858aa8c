# Save this as .sops.yaml in the root of your repository, with the public key from age-keygen.
# It encrypts every value except those that identify a Secret, so it also protects a secrets bundle, a talosconfig or a machine configuration.
# The common rule "encrypted_regex: ^(data|stringData)$" leaves all keys of such files readable.
creation_rules:
- unencrypted_regex: ^(apiVersion|kind|metadata|type)$
  age: age1replacewithyourpublickey
