// Flags and files of each server that affect the whole cluster. They are changed one server at a
// time, so a difference is a warning and not an error.
#pragma once

#include "skiff/program/cmdutil/cluster_status.hpp"
#include "skiff/program/membership/certificates.hpp"

namespace skiff::server {

// Maps the name of each flag or file to its value or its public fingerprint.
api::Value common_settings(const daemon::NodeOptions& options, const std::string& feature_gates,
                           const membership::Identity& identity);

// Adds a warning to `status` for each of its healthy servers whose "settings" differ from its own.
Task<void> compare_settings(Env env, std::string own_name, const membership::Identity* identity,
                            cmdutil::ClusterStatus* status);

}  // namespace skiff::server
