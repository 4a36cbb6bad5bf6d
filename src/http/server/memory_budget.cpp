#include "server/memory_budget.hpp"

#include <algorithm>

namespace skiff::http {
namespace {

// With Authentication::failed: enough for health checks and for joining a cluster.
constexpr std::size_t kMaxUnauthenticatedBodyBytes = 64 * 1024;
constexpr std::size_t kMaxUnauthenticatedConnectionBytes = 1024 * 1024;
// Otherwise one connection may use this fraction of the budget.
constexpr std::size_t kConnectionShareDivisor = 4;

}  // namespace

std::shared_ptr<MemoryBudget> make_memory_budget(std::size_t bytes) {
  return std::make_shared<MemoryBudget>(bytes);
}

// Ranking by size alone would let many idle connections displace a client in its TLS handshake;
// ranking by age alone would let a few large ones do so.
void MemoryBudget::evict(TimePoint now) {
  std::vector<std::pair<double, MemoryAccount*>> ranked;
  for (MemoryAccount* account : open_) {
    const std::chrono::duration<double> stalled = now - account->last_progress_ + 10ms;
    ranked.emplace_back(stalled.count() * static_cast<double>(account->bytes_), account);
  }
  std::ranges::sort(ranked, std::greater<>());
  const std::size_t target = std::min(open_bytes_, limit_) / 8 * 7;
  for (const auto& [rank, account] : ranked) {
    if (open_bytes_ <= target) break;
    open_.erase(account->position_);
    open_bytes_ -= account->bytes_;
    evicted_bytes_ += account->bytes_;
    account->state_ = MemoryAccount::State::evicted;
    account->close_();
  }
}

MemoryAccount::MemoryAccount(MemoryBudget& budget, Clock& clock, std::function<void()> close)
    : budget_(budget),
      clock_(clock),
      close_(std::move(close)),
      position_(budget.open_.insert(budget.open_.end(), this)),
      last_progress_(clock.now()) {}

void MemoryAccount::exempt() noexcept {
  replace(bytes_, 0);
  if (state_ == State::open) budget_.open_.erase(position_);
  state_ = State::exempt;
}

void MemoryAccount::record_progress() {
  if (state_ == State::open) last_progress_ = clock_.now();
}

void MemoryAccount::replace(std::size_t before, std::size_t after) {
  if (is_exempt()) return;
  std::size_t& total = state_ == State::open ? budget_.open_bytes_ : budget_.evicted_bytes_;
  total = total - before + after;
  bytes_ = bytes_ - before + after;
  if (after > before && budget_.open_bytes_ > budget_.limit_) budget_.evict(clock_.now());
}

std::optional<Rejection> MemoryAccount::check(const Request& request,
                                              Authentication authentication) const {
  if (is_exempt()) return std::nullopt;
  const bool failed = authentication == Authentication::failed;
  // Not 413: a client whose token has expired refreshes it only after a 401.
  if (failed && request.body.size() > kMaxUnauthenticatedBodyBytes) {
    return Rejection{401, "Unauthorized"};
  }
  const std::size_t connection_limit =
      failed ? kMaxUnauthenticatedConnectionBytes : budget_.limit_ / kConnectionShareDivisor;
  const bool exhausted = budget_.open_bytes_ + budget_.evicted_bytes_ > budget_.limit_ / 4 * 5;
  if (state_ == State::evicted || bytes_ > connection_limit || exhausted)
    return overload_rejection();
  return std::nullopt;
}

std::size_t request_memory(const Request& request) noexcept {
  constexpr std::size_t kFieldOverhead = 160;  // two strings in a vector that grows by doubling
  std::size_t bytes = request.method_name.capacity() + request.target.capacity() +
                      request.path.capacity() + request.body.capacity();
  for (const auto& [name, value] : request.headers) {
    bytes += kFieldOverhead + name.size() + value.capacity();
  }
  const auto parameters = static_cast<std::size_t>(request.query.end() - request.query.begin());
  return bytes + parameters * kFieldOverhead + request.target.size();
}

std::size_t handler_memory(const Request& request) noexcept {
  // A proxy holds the request, the copy for its backend, and that copy serialized.
  constexpr std::size_t kCoroutineFrames = 12 * 1024, kCopies = 3;
  return kCoroutineFrames + kCopies * request_memory(request);
}

std::size_t response_memory(const Buffers& body) noexcept {
  // Without a cap, a response larger than the budget could never be sent.
  constexpr std::size_t kMaxCharge = 4 * 1024 * 1024;
  return std::min(total_size(body), kMaxCharge);
}

Rejection overload_rejection() {
  return {429, "unauthenticated requests exceed the server's memory budget; try again later"};
}

}  // namespace skiff::http
