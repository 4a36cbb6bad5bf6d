// Simulated clients: writers, readers and watchers.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "checker.hpp"
#include "net.hpp"
#include "node.hpp"

namespace skiff::sim {

// State shared by all clients.
struct ClientContext {
  World& world;
  Net& net;
  Checker& checker;
  std::vector<Node*> servers;  // that exist; some may be down
  bool stopping = false;       // clients end after their current call
  bool transactions = false;
};

class Client {
 public:
  Client(ClientContext& context, int host);
  Task<void> run();

  // Makes one call to one server. Returns nothing on timeout.
  Task<std::optional<Response>> call(Node& node, std::function<void(Node&, Reply)> request);

 private:
  enum class WriteOutcome : std::uint8_t { done, refused, unsent, unknown };
  std::string key();
  store::Op make_op();
  void randomize_value(store::Op& op);
  Task<void> write();
  Task<WriteOutcome> attempt(std::vector<store::Op> ops);
  WriteOutcome evaluate(const store::Op& op, const Result<store::ItemPtr>& result,
                        Checker::CallStart start);
  Task<void> transact();
  Task<void> read(std::optional<store::Range> wanted = {});
  void remember_revision(const store::ItemPtr& item, bool erased);

  ClientContext& context_;
  int host_;
  Rng rng_;
  std::uint64_t value_counter_ = 0;
  std::map<std::string, store::Revision> seen_;  // newest known version of a key; 0: none
  std::uint64_t seen_counter_ = 0;
  Duration mean_interval_;
  Duration timeout_;
  int preferred_server_ = 0;
};

// Watches a range, and resumes after each interruption, as an informer does.
class Watcher {
 public:
  Watcher(ClientContext& context, int host);
  Task<void> run();
  void end();  // runs the final checks

 private:
  Task<bool> list();
  Task<void> follow();
  bool handle(const Stream::Message& message);
  void finish_segment();

  ClientContext& context_;
  int host_;
  Rng rng_;
  Client caller_;
  store::Range range_;
  std::optional<std::pair<std::string, std::string>> attribute_;
  std::size_t max_pending_;
  bool slow_;
  store::Revision last_revision_ = 0;  // everything up to here was seen; 0: must list
  Checker::Segment segment_;
};

}  // namespace skiff::sim
