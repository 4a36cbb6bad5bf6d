// Finds out what a server would write if it started with a given state.
#pragma once

#include "skiff/api/controller/controller.hpp"
#include "skiff/program/server/options.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::server {

struct Preview {
  ServerOptions options;               // files that they name are only read
  std::vector<store::Record> records;  // the state, by ascending revision; not empty
  std::string ca_pem;                  // which the controllers publish
  // Makes a controller that runs beside the leader's.
  std::function<std::unique_ptr<controllers::Controller>(Env, registry::Registry&)> make_controller;
};

// The net change of one API object.
struct StateChange {
  store::ItemPtr before;  // null: created
  store::ItemPtr after;   // null: deleted
};

// Runs the API server, the controllers and the scheduler in memory, for one minute of virtual time.
// No node, pod or webhook is called, and nodes do not fail. Returns the changes in
// key order. Blocks, on an event loop of its own.
Result<std::vector<StateChange>> preview_start(const Preview& preview);

}  // namespace skiff::server
