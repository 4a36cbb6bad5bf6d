// The options of `skiff server`. Each part declares its own flags, and components receive only
// their part. Errors are one line for the user.
#pragma once

#include "skiff/controlplane/controllers/controllers.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"
#include "skiff/program/agent/worker_options.hpp"
#include "skiff/program/daemon/settings.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/kubernetes_release.hpp"
#include "skiff/program/membership/options.hpp"
#include "skiff/program/server/access_options.hpp"

namespace skiff::server {

// Settings of the API server for which `skiff server` has no flags.
struct ApiSettings {
  std::vector<std::string> audiences;             // of accepted tokens; empty: the issuer
  std::vector<pki::PublicKey> verification_keys;  // of ServiceAccount tokens, besides its own
  std::optional<Duration> event_ttl;              // empty: the registry's default
  registry::Catalog::Filter is_disabled;  // if set, it alone decides which kinds are not served
};

struct ServerOptions {
  daemon::ProcessOptions process;
  daemon::NodeOptions node;
  agent::WorkerOptions worker;
  membership::Options membership;
  membership::CertificateOptions certificates;
  membership::ReleaseOptions release;
  AccessOptions access;
  ApiSettings api;
  controllers::Options controllers;
  scheduler::Options scheduler;
  std::string scheduler_config;           // a file
  std::string write_kubeconfig;           // a second copy; DATA_DIR/kubeconfig is always written
  std::optional<mode_t> kubeconfig_mode;  // of that copy
  std::optional<gid_t> kubeconfig_group;
  // These have no flags. See Feature::configure_server().
  bool state_is_disposable = false;  // turns Feature::ServerScope::only_copy off
  // The node has an offline cache, and a server that cannot open its database does not exit.
  bool runs_pods_without_api = true;

  void add_flags(cmdutil::Flags& flags);
  // Reads and checks the files that the flags name. Call once. Blocks.
  Result<void> load_files();
};

// Reads the settings (daemon::read_settings()) and checks them. Of the files that they name, it
// reads only those of tokens, so the flags may be meant for another machine.
Result<ServerOptions> parse_server_options(std::span<const std::string> args,
                                           std::span<const std::string> environment = {});
std::string server_help();

// The flags that `args` set, directly or through --config. Combinations are not checked.
Result<std::vector<cmdutil::Flags::Setting>> list_server_flags(std::span<const std::string> args);

std::vector<cmdutil::Flags::Setting> flag_values(ServerOptions options);
// The value in `options` of the flag `name`, with the elements of a list joined by commas.
// Returns "" if there is no such flag, so one feature can read another's without depending on it.
std::string server_flag_value(const ServerOptions& options, std::string_view name);

// Reads a KubeSchedulerConfiguration; "" is the default one. It can enable the plugins of
// `features`. Blocks.
Result<scheduler::Options> load_scheduler_options(const std::string& file,
                                                  const Features& features = make_features());

}  // namespace skiff::server
