# The flags that `ombre init` remembers. Commit this file, and delete an entry to drop its flag.
canary:
- healthy=127.0.0.1:9002
envoy-config: plain.yaml
unmanaged: skip
