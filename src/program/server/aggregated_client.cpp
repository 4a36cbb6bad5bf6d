#include "aggregated_client.hpp"

#include <algorithm>

#include "skiff/api/client/http_client.hpp"
#include "skiff/api/client/request_encoding.hpp"
#include "skiff/api/client/watch_line.hpp"

namespace skiff::server {
namespace {

// Returns the unescaped URL path.
std::string unescaped_path(const client::Ref& ref) {
  std::string path = "/apis/" + ref.group + "/" + ref.version;
  if (!ref.ns.empty()) path += "/namespaces/" + ref.ns;
  path += "/" + ref.resource;
  if (!ref.name.empty()) path += "/" + ref.name;
  if (!ref.subresource.empty()) path += "/" + ref.subresource;
  return path;
}

template <class Options>
LoopbackClient::Query parameters_of(const Options& options) {
  const http::Query query = client::query_of(options);
  return {query.begin(), query.end()};
}

Task<Result<client::ObjectPtr>> object_in(Task<Result<api::Value>> request) {
  SKIFF_CO_TRY(const api::Value response, co_await std::move(request));
  co_return api::Object::make(response);
}

bool is_review(const client::Ref& ref) {
  return ref.group == "authentication.k8s.io" || ref.group == "authorization.k8s.io";
}

// Watches an aggregated API server by long polling: each request returns the changes, and the next
// resumes from there. Nothing runs between calls of next(), and each idle watch holds one
// connection.
class RemoteWatch final : public client::WatchStream {
 public:
  RemoteWatch(const LoopbackClient& api, std::string path, client::ListOptions options)
      : api_(api), path_(std::move(path)), options_(std::move(options)) {}

  Task<Result<std::vector<client::WatchEvent>>> next() override {
    LoopbackClient::Query query = parameters_of(options_);
    query.emplace_back("watch", "true");
    query.emplace_back("allowWatchBookmarks", "true");
    SKIFF_CO_TRY(const std::string lines, co_await api_.first_lines(path_, std::move(query)));
    std::vector<client::WatchEvent> events;
    for (std::size_t at = 0, end = 0; (end = lines.find('\n', at)) != lines.npos; at = end + 1) {
      if (end == at) continue;
      const std::string_view line = std::string_view(lines).substr(at, end - at);
      SKIFF_CO_TRY(client::WatchEvent event, client::event_from_line(line));
      options_.resource_version = event.object->resource_version();
      events.push_back(std::move(event));
    }
    if (events.empty()) co_return Error{Code::unavailable, "the server ended the watch"};
    co_return events;
  }

 private:
  const LoopbackClient& api_;
  std::string path_;
  client::ListOptions options_;
};

}  // namespace

AggregatedClient::AggregatedClient(registry::Registry& registry, http::Handler& api,
                                   const registry::User& user,
                                   registry::DirectClient::Options options)
    : registry_(registry),
      direct_(registry, user, std::move(options)),
      api_(api, user.name, user.groups) {}

bool AggregatedClient::needs_api_server(const client::Ref& ref) const {
  if (ref.group.empty()) return false;
  return is_review(ref) || !registry_.catalog().find(ref.group, ref.version, ref.resource);
}

Task<Result<client::ObjectPtr>> AggregatedClient::get(client::Ref ref) {
  if (!needs_api_server(ref)) co_return co_await direct_.get(std::move(ref));
  co_return co_await object_in(api_.get(unescaped_path(ref), {}));
}

Task<Result<client::List>> AggregatedClient::list(client::Ref ref, client::ListOptions options) {
  if (!needs_api_server(ref)) co_return co_await direct_.list(std::move(ref), std::move(options));
  SKIFF_CO_TRY(api::Value found, co_await api_.get(unescaped_path(ref), parameters_of(options)));
  co_return client::list_from_document(std::move(found));
}

Task<Result<std::unique_ptr<client::WatchStream>>> AggregatedClient::watch(
    client::Ref ref, client::ListOptions options) {
  if (!needs_api_server(ref)) co_return co_await direct_.watch(std::move(ref), std::move(options));
  co_return std::unique_ptr<client::WatchStream>(
      std::make_unique<RemoteWatch>(api_, unescaped_path(ref), std::move(options)));
}

Task<Result<client::ObjectPtr>> AggregatedClient::create(client::Ref ref, api::Value object,
                                                         client::WriteOptions options) {
  if (!needs_api_server(ref)) {
    co_return co_await direct_.create(std::move(ref), std::move(object), std::move(options));
  }
  ref = ref.of(object);
  if (ref.subresource.empty()) ref.name.clear();  // an object is posted to its collection
  co_return co_await object_in(api_.send(http::Method::post, unescaped_path(ref),
                                         parameters_of(options), std::move(object)));
}

Task<Result<client::ObjectPtr>> AggregatedClient::update(client::Ref ref, api::Value object,
                                                         client::WriteOptions options) {
  if (!needs_api_server(ref)) {
    co_return co_await direct_.update(std::move(ref), std::move(object), std::move(options));
  }
  ref = ref.of(object);
  co_return co_await object_in(
      api_.send(http::Method::put, unescaped_path(ref), parameters_of(options), std::move(object)));
}

Task<Result<client::ObjectPtr>> AggregatedClient::patch(client::Ref ref, api::PatchType type,
                                                        api::Value patch,
                                                        client::WriteOptions options) {
  if (!needs_api_server(ref)) {
    co_return co_await direct_.patch(std::move(ref), type, std::move(patch), std::move(options));
  }
  co_return co_await object_in(api_.send(http::Method::patch, unescaped_path(ref),
                                         parameters_of(options), std::move(patch),
                                         std::string(client::media_type(type))));
}

Task<Result<client::ObjectPtr>> AggregatedClient::remove(client::Ref ref,
                                                         client::DeleteOptions options) {
  if (!needs_api_server(ref)) co_return co_await direct_.remove(std::move(ref), std::move(options));
  if (ref.name.empty()) co_return bad_request("resource name may not be empty");
  co_return co_await object_in(
      api_.send(http::Method::delete_, unescaped_path(ref), {}, client::delete_body(options)));
}

Task<Result<client::ObjectPtr>> AggregatedClient::write_one(client::Write write) {
  switch (write.type) {
    case client::Write::Type::create:
      return create(std::move(write.ref), std::move(write.object), {});
    case client::Write::Type::update:
      return update(std::move(write.ref), std::move(write.object), {});
    case client::Write::Type::patch:
      return patch(std::move(write.ref), write.patch_type, std::move(write.object), {});
    case client::Write::Type::remove:
      break;
  }
  return remove(std::move(write.ref), std::move(write.delete_options));
}

Task<std::vector<Result<client::ObjectPtr>>> AggregatedClient::batch(
    std::vector<client::Write> writes) {
  const bool all_direct = std::ranges::none_of(
      writes, [this](const client::Write& write) { return needs_api_server(write.ref); });
  if (all_direct) co_return co_await direct_.batch(std::move(writes));
  std::vector<Result<client::ObjectPtr>> out;
  out.reserve(writes.size());
  for (client::Write& write : writes) out.push_back(co_await write_one(std::move(write)));
  co_return out;
}

}  // namespace skiff::server
