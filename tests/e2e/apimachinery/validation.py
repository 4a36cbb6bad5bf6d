#!/usr/bin/env python3
"""Writes that kube-apiserver treats differently from the general rule for their field get the same status."""
import sys

import harness
from rest import RestCluster

harness.fetch_kubectl()
harness.enter_namespace()
cluster = RestCluster()
CORE = "/api/v1/namespaces/default/"
BUDGETS = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
AUTOSCALERS = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"
AUTOSCALER = "metadata: {name: a}, spec: {maxReplicas: 2, scaleTargetRef: {%s, name: a}, metrics: [{type: Resource, resource: {name: cpu, target: {%s}}}]}"
UTILIZATION = "type: Utilization, averageUtilization: 50"
EVENT = ("metadata: {name: %s}, regarding: {namespace: default}, eventTime: '2026-01-01T00:00:00.000000Z', reportingController: a.io/a,"
         " reportingInstance: a, action: a, reason: a, type: Normal")
DEFINITION = ("metadata: {name: things.example.com}, spec: {group: example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions:"
              " [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}},"
              " additionalPrinterColumns: [{name: a, type: string, jsonPath: .a, format: %s}]}]}")
CREATES = [
    (201, CORE + "events", "metadata: {name: 'system:Reader.17a'}, involvedObject: {namespace: default}"),
    (201, "/apis/events.k8s.io/v1/namespaces/default/events", EVENT % "a"),
    (422, "/apis/events.k8s.io/v1/namespaces/default/events", EVENT % "'system:reader'"),
    (201, BUDGETS, "metadata: {name: Web, finalizers: [abc]}"),
    (201, "/apis/coordination.k8s.io/v1/namespaces/default/leases", "metadata: {name: a, finalizers: [abc]}"),
    (422, CORE + "configmaps", "metadata: {name: a, finalizers: [abc]}"),
    (201, CORE + "configmaps", "metadata: {name: a}, data: {!!merge <<: {a: b}}"),
    (201, AUTOSCALERS, AUTOSCALER % ("apiVersion: v1, kind: ReplicationController", UTILIZATION)),
    (422, AUTOSCALERS, AUTOSCALER % ("kind: Deployment", UTILIZATION)),
    (422, AUTOSCALERS, AUTOSCALER % ("apiVersion: apps/v1, kind: Deployment", UTILIZATION + ", averageValue: 1")),
    (422, CORE + "services", "metadata: {name: a}, spec: {ipFamilies: [IPv5], ports: [{port: 80}]}"),
    (201, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION % "password"),
    (422, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION % "unknown"),
]


def creates():
    for status, path, fields in CREATES:
        cluster.expect(status, "POST", path + "?dryRun=All", f"---\n{{{fields}}}".encode(), headers={"Content-Type": "application/yaml"})


def system_priority_classes():
    cluster.expect(403, "DELETE", "/apis/scheduling.k8s.io/v1/priorityclasses/system-node-critical")


def initial_events_without_bookmarks():
    event = cluster.expect(200, "GET", CORE + "services?watch=1&timeoutSeconds=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan")
    harness.check(event["type"] == "ADDED", event)


sys.exit(harness.run_steps("validation", [cluster.start, creates, system_priority_classes, initial_events_without_bookmarks], cluster))
