# The flags that `ombre init` remembers. Commit this file, and delete an entry to drop its flag.
convert: true
envoy-config: plain.yaml
