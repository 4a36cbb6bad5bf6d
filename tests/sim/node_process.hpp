// A simulated server's volatile state, lost when its process dies.
#pragma once

#include "node.hpp"

namespace skiff::sim {

inline constexpr std::size_t kMaxInFlight = 256;  // frames to one peer

// The servers' network as one process sees it.
class Node::Port final : public raft::Network {
 public:
  Port(Node& node, LivenessPtr liveness) : node_(node), liveness_(std::move(liveness)) {}

  bool send(const raft::Server& to, std::string frame) override {
    if (!liveness_->alive || !to.address.starts_with("https://s")) return true;
    const int host = std::stoi(to.address.substr(9));
    if (in_flight_[host] >= kMaxInFlight) return false;
    ++in_flight_[host];
    Node* node = &node_;
    node_.world_.after(std::chrono::milliseconds(5), [this, liveness = liveness_, host] {
      if (liveness->alive) --in_flight_[host];
    });
    node_.net_.datagram(node_.host_, host, std::move(frame), [node, host](std::string bytes) {
      Node* peer = node->peers(host);
      if (peer != nullptr) peer->receive(std::move(bytes));
    });
    return true;
  }
  void set_receiver(Receiver receiver) override { receiver_ = std::move(receiver); }
  void set_peers(const raft::Servers&) override {}
  void arrived(std::string frame) {
    if (liveness_->alive && receiver_) receiver_(std::move(frame));
  }

 private:
  Node& node_;
  LivenessPtr liveness_;
  Receiver receiver_;
  std::map<int, std::size_t> in_flight_;
};

struct Node::Process {
  Process(Node& node, std::uint64_t seed)
      : random(seed),
        port(node, liveness),
        opening(node.world_.executor()),
        reporters(node.world_.executor()),
        tasks(node.world_.executor()) {
    env.executor = node.world_.executor();
    env.clock = &node.clock;
    env.random = &random;
    env.metrics = &metrics;
    env.blocking = &blocking;
  }
  LivenessPtr liveness = std::make_shared<Liveness>();
  SeededRandom random;
  metrics::Registry metrics;
  BlockingPool blocking{0};
  Env env;
  Port port;
  std::unique_ptr<raft::Entries> entries;
  raft::RaftLog* raft = nullptr;  // while `store` lives
  raft::RaftLog* raft_opening = nullptr;
  std::unique_ptr<store::Store> store;
  std::shared_ptr<Api> api;  // runs in `tasks`; shared because its type is incomplete here
  bool serving = false;
  bool stopping = false;
  store::Revision loaded = 0;          // revisions up to this were loaded, not published
  store::Revision last_published = 0;  // the revision of the last event
  TaskGroup opening;
  TaskGroup reporters;  // end with the store
  TaskGroup tasks;
};

}  // namespace skiff::sim
