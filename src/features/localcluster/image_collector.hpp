// Removes a local cluster's replaced images once no container uses them. No single kubelet can do
// that, because all nodes use the server's imported images in place.
#pragma once

#include <set>
#include <string>

#include "skiff/api/client/http_client.hpp"
#include "skiff/program/cmdutil/local_cluster.hpp"

namespace skiff::localcluster {

// Runs until it is cancelled. `running` has the names of the nodes that run. The pointees outlive
// the task.
Task<void> collect_replaced_images(Env env, cmdutil::LocalCluster cluster,
                                   client::HttpClient* client,
                                   const std::set<std::string>* running);

}  // namespace skiff::localcluster
