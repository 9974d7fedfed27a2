apiVersion: v2
name: checkout
description: An ordinary application with a Release
version: 1.0.0
