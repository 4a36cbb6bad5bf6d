// The terminal progress bar of `skiff image pull`.
#pragma once

#include <string>

#include "skiff/lib/http/client.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::commands {

// "[########            ] 12.3/30.1 MB"; pure.
std::string pull_bar(const runtime::PullProgress& progress);

// Both run until cancelled, and do nothing unless standard error is a terminal. Arguments must
// outlive them. `pulls` requests /images/pulls from a node's kubelet API.
Task<void> show_pull_progress(Env env, const runtime::ImageStore* store);
Task<void> show_pull_progress(Env env, http::Client* http, http::ClientRequest pulls,
                              std::string ref);

}  // namespace skiff::commands
