// Tracks pending requests between servers: those sent to the leader and those received from peers.
#pragma once

#include <deque>
#include <map>
#include <set>

#include "common/records.hpp"
#include "common/waiter.hpp"

namespace skiff::raft {

// This server's pending requests to the leader.
class Requests {
 private:
  struct Request {
    explicit Request(Executor executor) : waiter(std::make_shared<Waiter>(std::move(executor))) {}
    WaiterPtr waiter;
    OpResults results;
  };

 public:
  // One outgoing request, alive while a task waits for its response.
  class PendingRequest {
   public:
    PendingRequest(Requests& requests, std::uint64_t number, std::shared_ptr<Request> request)
        : requests_(requests), number_(number), request_(std::move(request)) {}
    ~PendingRequest() { requests_.open_.erase(number_); }
    PendingRequest(const PendingRequest&) = delete;
    PendingRequest& operator=(const PendingRequest&) = delete;
    std::uint64_t number() const { return number_; }
    Task<Result<void>> responded() const { return wait_for(request_->waiter); }
    OpResults take_results() { return std::move(request_->results); }  // once answered

   private:
    Requests& requests_;
    std::uint64_t number_;
    std::shared_ptr<Request> request_;
  };

  // Request numbers start at the random `first`, so that they do not repeat after a restart.
  Requests(Executor executor, std::uint64_t first) : executor_(std::move(executor)), next_(first) {}

  std::size_t size() const { return open_.size(); }
  PendingRequest open();
  // Ignores responses to unknown or completed requests.
  void respond(std::uint64_t number, Result<OpResults> result);
  void fail_all(const Error& reason);

 private:
  Executor executor_;
  std::uint64_t next_;
  std::map<std::uint64_t, std::shared_ptr<Request>> open_;
};

// Deduplicates peer requests by sender and number.
class SeenRequests {
 public:
  static constexpr std::size_t kCapacity = 8192;

  bool insert(Id from, std::uint64_t number);

 private:
  using Key = std::pair<Id, std::uint64_t>;
  std::set<Key> seen_;
  std::deque<Key> order_;  // oldest first
};

}  // namespace skiff::raft
