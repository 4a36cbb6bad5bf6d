// The Deployment kube-system/coredns, for which scripts for kind wait. Cluster DNS is part of each
// node and does not need it. Its pod is ready only while cluster DNS answers it, and relays the
// queries that reach it, since Services can select it by the label k8s-app=kube-dns.
#pragma once

#include "skiff/api/client/http_client.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::localcluster {

// Returns once the Deployment has a pod, because `kubectl wait --all` fails if it finds none. Does
// nothing if cluster DNS is disabled, or if there is a Deployment of that name.
Task<Result<void>> add_dns_deployment(Env env, client::HttpClient* client,
                                      LocalClusterSettings settings);

// The pod's program, and with --check its probe.
inline constexpr const char* kDnsPodCommand = "dns-pod";
Result<int> dns_pod_main(cmdutil::CommandLine& line);

}  // namespace skiff::localcluster
