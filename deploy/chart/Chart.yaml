apiVersion: v2
name: rainband
description: A rainband cluster, with Nimbus, supervisors and the web page
type: application
version: 0.20.0
appVersion: "0.20.0"
