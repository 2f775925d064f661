namespace: zkd
name: ensemble
version: 0.7.0
description: Set up, upgrade, restore and recover a zkd ensemble
readme: README.md
authors:
  - The zkd maintainers
license:
  - Apache-2.0
tags:
  - database
  - infrastructure
