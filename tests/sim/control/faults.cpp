#include "faults.hpp"

#include <iterator>

namespace skiff::sim {
namespace {

const Error kLost{Code::unavailable, "the connection broke"};

}  // namespace

// Events and changes as they come late, or not at all.
class LateStream final : public client::WatchStream {
 public:
  LateStream(Faults& faults, std::unique_ptr<client::WatchStream> stream)
      : faults_(faults), stream_(std::move(stream)) {}

  Task<Result<std::vector<client::WatchEvent>>> next() override {
    auto events = co_await stream_->next();
    if (faults_.chance(10)) {
      const std::uint64_t late = faults_.random_.below(faults_.chance(10) ? 30'000 : 1'500);
      co_await faults_.clock_->sleep_for(std::chrono::milliseconds(late));
    }
    if (faults_.chance(2)) co_return kLost;
    if (faults_.chance(1)) co_return Error{Code::expired, "too old resource version"};
    co_return events;
  }

 private:
  Faults& faults_;
  std::unique_ptr<client::WatchStream> stream_;
};

class FaultyClient final : public client::Client {
 public:
  FaultyClient(Faults& faults, client::Client& api, std::string who)
      : faults_(faults), api_(api), who_(std::move(who)), process_(faults.process_) {}

  Task<Result<api::ObjectPtr>> get(client::Ref ref) override {
    co_await live();
    if (faults_.chance(1)) co_return kLost;
    co_return co_await api_.get(std::move(ref));
  }
  Task<Result<client::List>> list(client::Ref ref, client::ListOptions options) override {
    co_await live();
    if (faults_.chance(1)) co_return kLost;
    co_return co_await api_.list(std::move(ref), std::move(options));
  }
  Task<Result<std::unique_ptr<client::WatchStream>>> watch(client::Ref ref,
                                                           client::ListOptions options) override {
    co_await live();
    auto stream = co_await api_.watch(std::move(ref), std::move(options));
    if (!stream) co_return stream.error();
    co_return std::unique_ptr<client::WatchStream>(
        std::make_unique<LateStream>(faults_, std::move(*stream)));
  }
  Task<Result<api::ObjectPtr>> create(client::Ref ref, api::Value object,
                                      client::WriteOptions options) override {
    client::Ref at = ref;
    return write(std::move(at), api_.create(std::move(ref), std::move(object), std::move(options)));
  }
  Task<Result<api::ObjectPtr>> update(client::Ref ref, api::Value object,
                                      client::WriteOptions options) override {
    client::Ref at = ref;
    return write(std::move(at), api_.update(std::move(ref), std::move(object), std::move(options)));
  }
  Task<Result<api::ObjectPtr>> patch(client::Ref ref, api::PatchType type, api::Value patch,
                                     client::WriteOptions options) override {
    client::Ref at = ref;
    return write(std::move(at),
                 api_.patch(std::move(ref), type, std::move(patch), std::move(options)));
  }
  Task<Result<api::ObjectPtr>> remove(client::Ref ref, client::DeleteOptions options) override {
    client::Ref at = ref;
    return write(std::move(at), api_.remove(std::move(ref), std::move(options)));
  }

  // Over a wire these are many requests: any number of them may have arrived.
  Task<std::vector<Result<api::ObjectPtr>>> batch(std::vector<client::Write> writes) override {
    co_await live();
    const std::size_t all = writes.size();
    const bool counts = all > 0 && writes.front().ref.resource != "events";
    const Faults::Fate fate = counts ? faults_.next_fate(who_) : Faults::Fate::good;
    std::size_t whole = all;
    if (fate != Faults::Fate::good) whole = faults_.random_.below(all + 1);
    if (fate == Faults::Fate::never_sent || fate == Faults::Fate::last) writes.resize(whole);
    if (counts) {
      for (const client::Write& w : writes) faults_.note(who_, w.ref);
    }
    std::vector<Result<api::ObjectPtr>> results;
    if (!writes.empty()) results = co_await api_.batch(std::move(writes));
    if (fate == Faults::Fate::last) faults_.die(who_);
    co_await live();
    results.resize(whole, kLost);
    results.resize(all, kLost);
    co_return results;
  }

 private:
  // Who is dead hears nothing any more.
  Task<void> live() {
    if (process_ == faults_.process_ && !faults_.dead_) co_return;
    Signal never(co_await asio::this_coro::executor);
    for (;;) co_await never.wait();
  }

  Task<Result<api::ObjectPtr>> write(client::Ref ref, Task<Result<api::ObjectPtr>> call) {
    co_await live();
    const bool counts = ref.resource != "events";
    const Faults::Fate fate = counts ? faults_.next_fate(who_) : Faults::Fate::good;
    if (fate == Faults::Fate::never_sent) co_return kLost;
    auto result = co_await std::move(call);
    if (counts && result) faults_.note(who_, ref);
    if (fate == Faults::Fate::last) faults_.die(who_);
    co_await live();
    if (fate == Faults::Fate::never_answered) co_return kLost;
    co_return result;
  }

  Faults& faults_;
  client::Client& api_;
  std::string who_;
  std::uint64_t process_;
};

void Faults::set_on(bool on) {
  on_ = on;
  victim_.clear();
}

std::unique_ptr<client::Client> Faults::between(client::Client& api, const std::string& who) {
  if (!who.empty()) writes_.try_emplace(who, 0);
  return std::make_unique<FaultyClient>(*this, api, who);
}

Faults::Fate Faults::next_fate(const std::string& who) {
  if (!on_) return Fate::good;
  // Each has its turn, also those that seldom write; those that have nothing to do lose it.
  constexpr std::uint64_t kTimeout = 100;
  if (victim_.empty() || ++waited_ > kTimeout) {
    waited_ = 0;
    const auto skip = static_cast<std::ptrdiff_t>(random_.below(writes_.size()));
    victim_ = std::next(writes_.begin(), skip)->first;
    life_ = 1 + random_.below(4);
  }
  if (who == victim_ && --life_ == 0) return Fate::last;
  if (chance(2)) return Fate::never_sent;
  return chance(2) ? Fate::never_answered : Fate::good;
}

void Faults::note(const std::string& who, const client::Ref& ref) {
  ++writes_[who];
  ++all_writes_;
  last_write_ = who + ": " + ref.resource + " " + ref.ns + "/" + ref.name;
  if (!ref.subresource.empty()) last_write_ += " " + ref.subresource;
}

void Faults::die(const std::string& who) {
  if (dead_) return;
  dead_ = true;
  ++deaths_[who];
}

void Faults::revive() {
  dead_ = false;
  ++process_;
  victim_.clear();
}

}  // namespace skiff::sim
