// The options of `skiff agent`.
#pragma once

#include "skiff/program/agent/worker_options.hpp"
#include "skiff/program/daemon/settings.hpp"

namespace skiff::agent {

// For joining a cluster without skiff servers.
struct KubeconfigOptions {
  std::string file;                         // "": the cluster has skiff servers
  std::string client_ca;                    // a file; "": the CA in `file`
  bool rotate_server_certificates = false;  // else the agent signs its serving certificate
};

struct AgentOptions {
  daemon::ProcessOptions process;
  daemon::NodeOptions node{.agent = true};
  WorkerOptions worker;
  KubeconfigOptions kubeconfig;
  std::vector<std::string> servers;  // URLs
  std::string token;                 // a join token or a pre-shared token
  std::string token_file;
  std::string encryption_keys_command;

  void add_flags(cmdutil::Flags& flags);
};

// Reads the settings (daemon::read_settings()) and checks them. Of the files that they name, it
// reads only that of the token. Fails with one line for the user.
Result<AgentOptions> parse_agent_options(std::span<const std::string> args,
                                         std::span<const std::string> environment = {});
std::string agent_help();

// Whether `skiff agent` has the flag `name`, and accepts `component` in --disable.
bool is_agent_flag(std::string_view name);
bool is_agent_component(std::string_view component);

}  // namespace skiff::agent
