apiVersion: v2
name: crew
description: A chart inside a chart, which gives values to the one around it
version: 0.1.4
