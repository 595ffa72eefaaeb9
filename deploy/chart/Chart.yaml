apiVersion: v2
name: rainband
description: A rainband cluster, with Nimbus, supervisors and the web page
type: application
version: 0.19.0
appVersion: "0.19.0"
