# The flags that `ombre init` remembers. Commit this file, and delete an entry to drop its flag.
api-version:
- healthy:v2=mail_v2
canary:
- healthy=127.0.0.1:9002
envoy-config: plain.yaml
unmanaged: skip
