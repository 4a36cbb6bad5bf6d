// The in-process API client.
#include "skiff/controlplane/registry/direct_client.hpp"

#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::registry {
namespace {

std::string_view verb_of(const api::WriteRequest& write) {
  constexpr std::string_view kVerbs[] = {"create", "update", "patch", "delete"};
  return kVerbs[static_cast<std::size_t>(write.type)];
}

Error unknown_resource(const client::Ref& ref) {
  return {Code::not_found, "the server could not find the requested resource (" + ref.group + "/" +
                               ref.version + " " + ref.resource + ")"};
}

Result<ObjectPtr> to_object(Result<Written> written) {
  if (!written) return written.error();
  return object_of(written->item);
}

class DirectWatch final : public client::WatchStream {
 public:
  explicit DirectWatch(std::unique_ptr<Watcher> watcher) : watcher_(std::move(watcher)) {}

  Task<Result<std::vector<client::WatchEvent>>> next() override {
    SKIFF_CO_TRY(const std::vector<WatchEvent> events, co_await watcher_->next());
    std::vector<client::WatchEvent> out;
    out.reserve(events.size());
    for (const WatchEvent& e : events) out.push_back({e.type, object_of(e.item)});
    co_return out;
  }

 private:
  std::unique_ptr<Watcher> watcher_;
};

User user_in(std::string name, std::vector<std::string> groups) {
  User user;
  user.name = std::move(name);
  user.groups = std::move(groups);
  user.groups.emplace_back("system:authenticated");
  return user;
}

}  // namespace

User component_user(std::string name) { return user_in(std::move(name), {}); }

User node_user(const std::string& node_name) {
  return user_in("system:node:" + node_name, {"system:nodes"});
}

User controller_user(const std::string& account) {
  return user_in("system:serviceaccount:kube-system:" + account,
                 {"system:serviceaccounts", "system:serviceaccounts:kube-system"});
}

User master_user(std::string name) { return user_in(std::move(name), {"system:masters"}); }

DirectClient::DirectClient(Registry& registry, User user)
    : DirectClient(registry, std::move(user), Options()) {}

DirectClient::DirectClient(Registry& registry, User user, Options options)
    : registry_(registry),
      user_(std::make_shared<const User>(std::move(user))),
      options_(std::move(options)) {}

// An unknown resource or a refusal counts only if this server has caught up.
Task<Result<Target>> DirectClient::target_of(std::string_view verb, const client::Ref* ref,
                                             const ListOptions* options) const {
  for (bool current = false;; current = true) {
    api::ResourcePtr resource = registry_.catalog().find(ref->group, ref->version, ref->resource);
    if (resource) {
      std::string ns = resource->namespaced ? ref->ns : "";
      Target target{std::move(resource), std::move(ns), ref->name, ref->subresource};
      Result<void> allowed;
      if (Admission* admission = registry_.admission()) {
        allowed = co_await admission->authorize(user_.get(), verb, &target, options);
      }
      if (allowed) co_return target;
      if (current) co_return allowed.error();
    } else if (current) {
      co_return unknown_resource(*ref);
    }
    SKIFF_CO_CHECK(co_await registry_.catch_up());
  }
}

Task<std::shared_ptr<void>> DirectClient::acquire_seat(std::string_view verb, const Target* target,
                                                       std::size_t objects) const {
  Admission* admission = registry_.admission();
  if (admission == nullptr) co_return nullptr;
  co_return co_await admission->acquire_seat(user_.get(), verb, target, objects);
}

WriteContext DirectClient::context(client::WriteOptions options) const {
  WriteContext c;
  c.user = user_;
  c.leadership = options_.leadership;
  c.manager = std::move(options.field_manager);
  c.dry_run = options.dry_run;
  c.force = options.force;
  return c;
}

Task<Result<ObjectPtr>> DirectClient::get(client::Ref ref) {
  SKIFF_CO_TRY(const Target target, co_await target_of("get", &ref));
  const auto seat = co_await acquire_seat("get", &target);
  const auto item = co_await registry_.fetch(target, ListOptions());
  if (!item) co_return item.error();
  co_return object_of(*item);
}

Task<Result<client::List>> DirectClient::list(client::Ref ref, ListOptions options) {
  SKIFF_CO_TRY(const Target target, co_await target_of("list", &ref, &options));
  const auto seat = co_await acquire_seat("list", &target);
  if (options.continue_token.empty() && registry_.needs_catch_up(options.resource_version)) {
    const Result<void> current = co_await registry_.catch_up();
    if (!current && !options_.lists_without_quorum) co_return current.error();
  }
  SKIFF_CO_TRY(const Listing listing,
               co_await registry_.fetch_list(target, std::move(options), Consistency::local));
  client::List out;
  out.items.reserve(listing.items.size());
  for (const ItemPtr& item : listing.items) out.items.push_back(object_of(item));
  out.resource_version = fmt::to_string(listing.revision);
  out.continue_token = listing.continue_token;
  out.remaining = listing.remaining.value_or(0);
  co_return out;
}

Task<Result<std::unique_ptr<client::WatchStream>>> DirectClient::watch(client::Ref ref,
                                                                       ListOptions options) {
  SKIFF_CO_TRY(const Target target, co_await target_of("watch", &ref, &options));
  // In process a watcher that falls behind lists again from memory: bookmarks would only wake it.
  options.bookmarks = false;
  if (registry_.needs_catch_up(options.resource_version)) {
    SKIFF_CO_CHECK(co_await registry_.catch_up());
  }
  SKIFF_CO_TRY(std::unique_ptr<Watcher> watcher, registry_.watch(target, options));
  co_return std::unique_ptr<client::WatchStream>(std::make_unique<DirectWatch>(std::move(watcher)));
}

Task<Result<ObjectPtr>> DirectClient::create(client::Ref ref, Value object,
                                             client::WriteOptions options) {
  SKIFF_CO_TRY(Target target, co_await target_of("create", &ref));
  const auto seat = co_await acquire_seat("create", &target);
  if (Admission* admission = registry_.admission();
      admission && target.resource->is("authorization.k8s.io", "subjectaccessreviews")) {
    SKIFF_CO_CHECK(co_await registry_.catch_up());
    co_return api::Object::make(co_await admission->review_access(std::move(object)));
  }
  co_return to_object(
      co_await registry_.create(std::move(target), std::move(object), context(std::move(options))));
}

Task<Result<ObjectPtr>> DirectClient::update(client::Ref ref, Value object,
                                             client::WriteOptions options) {
  ref = ref.of(object);
  SKIFF_CO_TRY(Target target, co_await target_of("update", &ref));
  const auto seat = co_await acquire_seat("update", &target);
  co_return to_object(
      co_await registry_.update(std::move(target), std::move(object), context(std::move(options))));
}

Task<Result<ObjectPtr>> DirectClient::patch(client::Ref ref, api::PatchType type, Value patch,
                                            client::WriteOptions options) {
  SKIFF_CO_TRY(Target target, co_await target_of("patch", &ref));
  const auto seat = co_await acquire_seat("patch", &target);
  co_return to_object(co_await registry_.patch(std::move(target), type, std::move(patch),
                                               context(std::move(options))));
}

Task<Result<ObjectPtr>> DirectClient::remove(client::Ref ref, DeleteOptions options) {
  SKIFF_CO_TRY(Target target, co_await target_of("delete", &ref));
  const auto seat = co_await acquire_seat("delete", &target);
  co_return to_object(co_await registry_.remove(std::move(target), std::move(options), context()));
}

Task<std::vector<Result<ObjectPtr>>> DirectClient::batch(std::vector<client::Write> writes) {
  std::vector<Result<ObjectPtr>> results(writes.size(), Error{Code::internal, "not written"});
  std::vector<Registry::Write> requests;
  std::vector<std::size_t> indices;
  for (std::size_t i = 0; i < writes.size(); ++i) {
    client::Write& w = writes[i];
    if (w.type == client::Write::Type::update) w.ref = w.ref.of(w.object);
    auto target = co_await target_of(verb_of(w), &w.ref);
    if (!target) {
      results[i] = target.error();
      continue;
    }
    Registry::Write write;
    static_cast<api::WriteRequest&>(write) = std::move(w);
    write.target = std::move(*target);
    requests.push_back(std::move(write));
    indices.push_back(i);
  }
  if (requests.empty()) co_return results;
  const auto seat =
      co_await acquire_seat(verb_of(requests[0]), &requests[0].target, requests.size());
  auto written = co_await registry_.batch(std::move(requests), context());
  for (std::size_t i = 0; i < indices.size(); ++i) {
    results[indices[i]] = to_object(std::move(written[i]));
  }
  co_return results;
}

}  // namespace skiff::registry
