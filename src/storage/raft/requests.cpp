#include "requests.hpp"

namespace skiff::raft {

Requests::PendingRequest Requests::open() {
  const std::uint64_t number = next_++;
  auto request = std::make_shared<Request>(executor_);
  const bool fresh = open_.emplace(number, request).second;
  SKIFF_ASSERT(fresh, "duplicate request ID");
  return PendingRequest(*this, number, std::move(request));
}

void Requests::respond(std::uint64_t number, Result<OpResults> result) {
  const auto it = open_.find(number);
  if (it == open_.end() || it->second->waiter->done) return;
  if (result) {
    it->second->results = std::move(*result);
    it->second->waiter->finish({});
  } else {
    it->second->waiter->finish(result.error());
  }
}

void Requests::fail_all(const Error& reason) {
  for (auto& [number, request] : open_) request->waiter->finish(reason);
}

bool SeenRequests::insert(Id from, std::uint64_t number) {
  const Key key(from, number);
  if (!seen_.insert(key).second) return false;
  order_.push_back(key);
  if (order_.size() > kCapacity) {
    seen_.erase(order_.front());
    order_.pop_front();
  }
  SKIFF_ASSERT(seen_.size() == order_.size(),
               "the request deduplication index and queue differ in size");
  return true;
}

}  // namespace skiff::raft
