apiVersion: v2
name: ombre
description: Gray release for Envoy, with the controller and an optional gateway
type: application
version: 0.8.0
appVersion: "0.8.0"
# The gateway's `preStop` hook needs the `sleep` action.
kubeVersion: ">=1.30.0-0"
