#include "faults.hpp"

#include <iterator>

namespace skiff::sim {
namespace {

const Error kLost{Code::unavailable, "the connection broke"};

}  // namespace

class FaultyWatch final : public client::WatchStream {
 public:
  FaultyWatch(ApiFaults& faults, std::unique_ptr<client::WatchStream> stream)
      : faults_(faults), stream_(std::move(stream)) {
    ++faults_.open_watches_;
  }
  ~FaultyWatch() override { --faults_.open_watches_; }

  Task<Result<std::vector<client::WatchEvent>>> next() override {
    auto events = co_await stream_->next();
    if (faults_.partitioned()) co_return kLost;
    if (!faults_.lossy_watches) co_return events;
    Rng& rng = faults_.rng_;
    if (rng.percent(10)) {
      const Duration delay = rng.up_to(rng.percent(10) ? 30'000ms : 1'500ms);
      co_await faults_.clock_.sleep_for(delay);
    }
    if (rng.percent(2)) co_return kLost;
    if (rng.percent(1)) co_return Error{Code::expired, "too old resource version"};
    co_return events;
  }

 private:
  ApiFaults& faults_;
  std::unique_ptr<client::WatchStream> stream_;
};

class FaultyClient final : public client::Client {
 public:
  using WriteFault = ApiFaults::WriteFault;

  FaultyClient(ApiFaults& faults, std::unique_ptr<client::Client> api, std::string who)
      : faults_(faults), api_(std::move(api)), who_(std::move(who)) {}

  Task<Result<api::ObjectPtr>> get(client::Ref ref) override {
    return read(api_->get(std::move(ref)));
  }
  Task<Result<client::List>> list(client::Ref ref, client::ListOptions options) override {
    return read(api_->list(std::move(ref), std::move(options)));
  }
  Task<Result<std::unique_ptr<client::WatchStream>>> watch(client::Ref ref,
                                                           client::ListOptions options) override {
    auto stream = co_await read(api_->watch(std::move(ref), std::move(options)));
    if (!stream) co_return stream.error();
    co_return std::unique_ptr<client::WatchStream>(
        std::make_unique<FaultyWatch>(faults_, std::move(*stream)));
  }
  Task<Result<api::ObjectPtr>> create(client::Ref ref, api::Value object,
                                      client::WriteOptions options) override {
    return write(api_->create(std::move(ref), std::move(object), std::move(options)));
  }
  Task<Result<api::ObjectPtr>> update(client::Ref ref, api::Value object,
                                      client::WriteOptions options) override {
    return write(api_->update(std::move(ref), std::move(object), std::move(options)));
  }
  Task<Result<api::ObjectPtr>> patch(client::Ref ref, api::PatchType type, api::Value patch,
                                     client::WriteOptions options) override {
    return write(api_->patch(std::move(ref), type, std::move(patch), std::move(options)));
  }
  Task<Result<api::ObjectPtr>> remove(client::Ref ref, client::DeleteOptions options) override {
    return write(api_->remove(std::move(ref), std::move(options)));
  }

  // Over HTTP these are separate requests, and any number of them may have arrived.
  Task<std::vector<Result<api::ObjectPtr>>> batch(std::vector<client::Write> writes) override {
    co_await commit_delay();
    co_await transmit();
    const std::size_t count = writes.size();
    const WriteFault fault = faults_.next_write(who_);
    std::size_t responded = fault == WriteFault::none ? count : faults_.rng_.below(count + 1);
    if (faults_.partitioned()) responded = 0;
    if (fault != WriteFault::response_lost) writes.resize(responded);
    std::vector<Result<api::ObjectPtr>> results;
    if (!writes.empty()) results = co_await api_->batch(std::move(writes));
    if (fault == WriteFault::crash) faults_.crashed_ = true;
    co_await transmit();
    results.resize(responded, kLost);
    results.resize(count, kLost);
    co_return results;
  }

 private:
  // Writes take time, so that a controller's conflict with an outdated cache can end.
  Task<void> commit_delay() { return faults_.clock_.sleep_for(1ms + faults_.rng_.up_to(30ms)); }

  Task<void> transmit() {
    if (faults_.loses(5)) {
      const Duration delay = faults_.rng_.up_to(500ms);
      co_await faults_.clock_.sleep_for(delay);
    }
    if (faults_.crashed_) co_await faults_.clock_.sleep_until(TimePoint::max());
  }

  template <class T>
  Task<Result<T>> read(Task<Result<T>> request) {
    co_await transmit();
    if (faults_.partitioned() || faults_.loses(1)) co_return kLost;
    Result<T> result = co_await std::move(request);
    co_await transmit();
    co_return result;
  }

  Task<Result<api::ObjectPtr>> write(Task<Result<api::ObjectPtr>> request) {
    co_await commit_delay();
    co_await transmit();
    const WriteFault fault = faults_.next_write(who_);
    if (fault == WriteFault::request_lost) co_return kLost;
    auto result = co_await std::move(request);
    if (fault == WriteFault::crash) faults_.crashed_ = true;
    co_await transmit();
    if (fault == WriteFault::response_lost) co_return kLost;
    co_return result;
  }

  ApiFaults& faults_;
  std::unique_ptr<client::Client> api_;
  std::string who_;
};

client::Client& ApiFaults::connect(const std::string& who, std::unique_ptr<client::Client> api) {
  std::unique_ptr<client::Client>& client = clients_[who];
  if (!client) client = std::make_unique<FaultyClient>(*this, std::move(api), who);
  return *client;
}

void ApiFaults::reset() {
  clients_.clear();
  crashed_ = false;
}

// Components are equally likely, so that those which seldom write are interrupted too.
void ApiFaults::plan_crash() {
  if (writes_.empty()) return;
  const auto index = static_cast<std::ptrdiff_t>(rng_.below(writes_.size()));
  const auto& [who, count] = *std::next(writes_.begin(), index);
  victim_ = who;
  crash_at_ = count + 1 + rng_.below(4);
}

ApiFaults::WriteFault ApiFaults::next_write(const std::string& who) {
  if (partitioned()) return WriteFault::request_lost;
  if (++writes_[who] == crash_at_ && who == victim_) return WriteFault::crash;
  if (loses(2)) return WriteFault::request_lost;
  return loses(2) ? WriteFault::response_lost : WriteFault::none;
}

}  // namespace skiff::sim
