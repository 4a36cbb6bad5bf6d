// The built-in pod network as a CNI plugin, so that Multus can delegate to it and other plugins can
// be chained after it (docs/internals/node.md).
//
// The plugin is a copy of skiff's program. It passes each request to the node's process over a Unix
// socket, because that process allocates the addresses. Until the plugin is needed, nothing is
// installed and pods are attached directly.
#pragma once

#include <memory>
#include <set>
#include <string>

#include "skiff/api/client/informer.hpp"
#include "skiff/node/network/cni.hpp"
#include "skiff/node/network/network.hpp"

namespace skiff::network {

struct PluginOptions {
  CniOptions cni;  // the plugin is installed in its config_dir and the first of its plugin_dirs
  std::string socket;
  std::string node_name;
  // If false, it is installed once a pod of this node mounts the configuration directory, as the
  // installers of CNI plugins do.
  bool install_at_start = false;
};

// Use only on the node's strand.
class ExtensibleNetwork final : public PodNetwork {
 public:
  // Gets an informer, so construct before the factory's start(). `builtin` outlives this.
  ExtensibleNetwork(Env env, client::InformerFactory& informers, Network& builtin,
                    PluginOptions options);
  ~ExtensibleNetwork() override;

  // Call first. `live` are the sandboxes that exist.
  Task<void> open(std::set<std::string> live);
  // Spawns the task that installs and serves the plugin. *this must outlive the group.
  void start(TaskGroup& group);
  // Why the plugin is needed but not installed, or "".
  std::string failure() const;

  bool ready() const noexcept override;
  Task<Result<void>> wait_ready() override;
  std::string not_ready_reason() const override;
  // Once the plugin is installed, runs the first CNI configuration that leads to it.
  Task<Result<PodAddress>> attach(Sandbox sandbox) override;
  Task<Result<void>> detach(std::string sandbox_id) override;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

// Deletes the plugin's configuration if it is that of the node with this socket. Blocks.
void remove_plugin_config(const std::string& config_dir, const std::string& socket);

// Runs the plugin: reads the CNI_ variables and standard input. Returns the exit code.
int cni_plugin_main();

}  // namespace skiff::network
