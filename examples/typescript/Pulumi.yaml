name: oxide-typescript
description: A cluster and a second worker pool
runtime: nodejs
packages:
  oxide: ../../plugin
