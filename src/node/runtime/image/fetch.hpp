// Downloads the layers of one pull concurrently, from peer nodes or the registry.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "image/state.hpp"

namespace skiff::runtime {

// Shared by the tasks that fetch them. Use only on the node's strand.
struct Fetch {
  explicit Fetch(Executor executor) : progress(std::move(executor)) {}
  // Records the bytes received for a layer.
  void record_progress(const std::string& layer, std::uint64_t bytes);

  std::shared_ptr<ImageStore::State> state;
  std::shared_ptr<ImageStore::State::Pull> pull;
  std::shared_ptr<Repository> repository;
  LayerOrigin origin;
  std::vector<std::pair<Descriptor, std::string>> pending_layers;  // and its diff id
  std::map<std::string, std::uint64_t> received;                   // bytes, by layer digest
  std::size_t next = 0;
  std::size_t running = 0;  // tasks; each notifies `progress` when it ends
  std::optional<Error> error;
  Signal progress;
};

// One of the tasks: takes the next layer until none is left or one has failed.
Task<void> fetch_layers(std::shared_ptr<Fetch> fetch);

}  // namespace skiff::runtime
