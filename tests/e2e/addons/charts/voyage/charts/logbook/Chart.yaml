apiVersion: v2
name: logbook
description: A library chart
type: library
version: 0.2.0
