#include "waiter.hpp"

#include "skiff/api/client/reflector.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;

bool is_refusal(const Error& error) {
  return error.code == Code::forbidden || error.code == Code::method_not_allowed;
}

class ObjectWaiter final : public client::WatchSink {
 public:
  ObjectWaiter(Session* session, client::Ref ref, WaitCheck check)
      : session_(session),
        ref_(std::move(ref)),
        check_(std::move(check)),
        changed_(session->env.executor) {}

  const std::optional<Result<ObjectPtr>>& outcome() const { return outcome_; }

  Task<void> read_once() {
    const Result<ObjectPtr> object = co_await session_->client.get(ref_);
    if (object || object.error().code == Code::not_found) {
      observe(object ? *object : nullptr);
    } else if (is_refusal(object.error()) || object.error().code == Code::unauthorized) {
      outcome_ = object;
    }
  }

  // Returns once there is an outcome.
  Task<void> follow() {
    if (ref_.subresource.empty()) co_await race(watch(), watch_is_over());
    while (!outcome_) {
      co_await session_->env.clock->sleep_for(kPollInterval);
      co_await read_once();
    }
  }

  void list_begin() override { listed_ = nullptr; }
  void list_page(std::vector<ObjectPtr> objects) override {
    for (const ObjectPtr& object : objects) {
      if (object->name() == ref_.name) listed_ = object;
    }
  }
  void list_end(std::int64_t /*revision*/) override { observe(listed_); }
  void list_failed(const Error& error) override {
    // The whole resource is not found once its CRD is deleted.
    cannot_list_ = is_refusal(error) || error.code == Code::not_found;
    changed_.notify_all();
  }
  void changes(std::span<const client::WatchEvent> events) override {
    for (const client::WatchEvent& event : events) {
      if (event.object->name() != ref_.name) continue;
      observe(event.type == api::EventType::deleted ? nullptr : event.object);
    }
  }
  void on_progress(std::int64_t /*revision*/) override {}

 private:
  void observe(const ObjectPtr& object) {
    if (outcome_) return;
    const Result<bool> done = check_(object);
    if (!done) outcome_.emplace(done.error());
    if (done && *done) outcome_.emplace(object);
    changed_.notify_all();
  }

  Task<void> watch() {
    api::FieldSelector by_name;  // escapes the name
    by_name.add({"metadata.name", true, ref_.name});
    const client::ListOptions options{.field_selector = by_name.to_string()};
    const client::Ref collection = ref_.at(ref_.ns, "");
    // The reflector would retry a forbidden watch forever, and roles for drain often lack it.
    if (const auto trial = co_await session_->client.watch(collection, options);
        is_refusal(trial.error())) {
      co_return;
    }
    co_await client::reflect(session_->env, &session_->client, collection, options, this);
  }

  Task<void> watch_is_over() {
    while (!outcome_ && !cannot_list_) co_await changed_.wait();
  }

  Session* session_;
  client::Ref ref_;
  WaitCheck check_;
  Signal changed_;
  ObjectPtr listed_;
  bool cannot_list_ = false;
  std::optional<Result<ObjectPtr>> outcome_;
};

}  // namespace

Task<Result<ObjectPtr>> wait_until(Session* s, client::Ref ref, TimePoint deadline,
                                   WaitCheck check) {
  ObjectWaiter waiter(s, ref, std::move(check));
  co_await waiter.read_once();
  if (!waiter.outcome()) co_await race(waiter.follow(), s->env.clock->sleep_until(deadline));
  if (waiter.outcome()) co_return *waiter.outcome();
  co_return bad_request(
      fmt::format("timed out waiting for the condition on {}/{}", ref.resource, ref.name));
}

Task<Result<ObjectPtr>> wait_for_deletion(Session* s, client::Ref ref, std::string uid,
                                          TimePoint deadline) {
  return wait_until(s, std::move(ref), deadline, [uid = std::move(uid)](const ObjectPtr& object) {
    return !object || (!uid.empty() && object->uid() != uid);
  });
}

}  // namespace skiff::kubectl
