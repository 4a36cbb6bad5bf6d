#include "aggregated_client.hpp"

#include <algorithm>

#include "skiff/api/client/http_client.hpp"
#include "skiff/api/client/watch_line.hpp"
#include "skiff/api/editors/meta.hpp"

namespace skiff::server {
namespace {

// Returns the unescaped URL path.
std::string unescaped_path(const client::Ref& ref) {
  std::string path = "/apis/" + ref.group + "/" + ref.version;
  if (!ref.ns.empty()) path += "/namespaces/" + ref.ns;
  path += "/" + ref.resource;
  if (!ref.name.empty()) path += "/" + ref.name;
  return path;
}

bool is_review(const client::Ref& ref) {
  return ref.group == "authentication.k8s.io" || ref.group == "authorization.k8s.io";
}

// Watches an aggregated API server by long polling: each request returns the changes, and the next
// resumes from there. Nothing runs between calls of next(), and each idle watch holds one
// connection.
class RemoteWatch final : public client::WatchStream {
 public:
  RemoteWatch(const LoopbackClient& api, std::string path, std::string revision)
      : api_(api), path_(std::move(path)), revision_(std::move(revision)) {}

  Task<Result<std::vector<client::WatchEvent>>> next() override {
    LoopbackClient::Query query{
        {"watch", "true"}, {"allowWatchBookmarks", "true"}, {"resourceVersion", revision_}};
    SKIFF_CO_TRY(const std::string lines, co_await api_.first_lines(path_, std::move(query)));
    std::vector<client::WatchEvent> events;
    for (std::size_t at = 0, end = 0; (end = lines.find('\n', at)) != lines.npos; at = end + 1) {
      if (end == at) continue;
      const std::string_view line = std::string_view(lines).substr(at, end - at);
      SKIFF_CO_TRY(client::WatchEvent event, client::event_from_line(line));
      revision_ = event.object->resource_version();
      events.push_back(std::move(event));
    }
    if (events.empty()) co_return Error{Code::unavailable, "the server ended the watch"};
    co_return events;
  }

 private:
  const LoopbackClient& api_;
  std::string path_;
  std::string revision_;
};

}  // namespace

AggregatedClient::AggregatedClient(registry::Registry& registry, http::Handler& api,
                                   const registry::User& user,
                                   registry::DirectClient::Options options)
    : registry_(registry),
      direct_(registry, user, std::move(options)),
      api_(api, user.name, user.groups) {}

bool AggregatedClient::is_aggregated(const client::Ref& ref) const {
  return !ref.group.empty() && !registry_.catalog().find(ref.group, ref.version, ref.resource);
}

Task<Result<client::List>> AggregatedClient::list(client::Ref ref, client::ListOptions options) {
  if (!is_aggregated(ref)) co_return co_await direct_.list(std::move(ref), std::move(options));
  LoopbackClient::Query query;
  if (options.limit > 0) query.emplace_back("limit", fmt::to_string(options.limit));
  if (!options.continue_token.empty()) query.emplace_back("continue", options.continue_token);
  if (!options.label_selector.empty()) query.emplace_back("labelSelector", options.label_selector);
  SKIFF_CO_TRY(api::Value found, co_await api_.get(unescaped_path(ref), std::move(query)));
  const api::metav1::PartialObjectMetadataList page(found);
  client::List out;
  out.resource_version = page.metadata().resource_version();
  out.continue_token = page.metadata().continue_();
  for (const auto item : page.items()) out.items.push_back(api::Object::make(item.json()));
  co_return out;
}

Task<Result<client::ObjectPtr>> AggregatedClient::remove(client::Ref ref,
                                                         client::DeleteOptions options) {
  if (!is_aggregated(ref)) co_return co_await direct_.remove(std::move(ref), std::move(options));
  if (ref.name.empty()) co_return bad_request("resource name may not be empty");
  SKIFF_CO_TRY(api::Value response, co_await api_.send(http::Method::delete_, unescaped_path(ref),
                                                       client::delete_body(options)));
  co_return api::Object::make(response);
}

Task<std::vector<Result<client::ObjectPtr>>> AggregatedClient::batch(
    std::vector<client::Write> writes) {
  const bool all_direct = std::ranges::none_of(writes, [this](const client::Write& write) {
    return write.type == client::Write::Type::remove && is_aggregated(write.ref);
  });
  if (all_direct) co_return co_await direct_.batch(std::move(writes));
  std::vector<Result<client::ObjectPtr>> out;
  for (client::Write& write : writes) {
    if (write.type == client::Write::Type::remove) {
      out.push_back(co_await remove(std::move(write.ref), std::move(write.delete_options)));
      continue;
    }
    out.push_back((co_await direct_.batch({write})).front());
  }
  co_return out;
}

Task<Result<client::ObjectPtr>> AggregatedClient::get(client::Ref ref) {
  if (!is_aggregated(ref)) co_return co_await direct_.get(std::move(ref));
  SKIFF_CO_TRY(api::Value found, co_await api_.get(unescaped_path(ref), {}));
  co_return api::Object::make(found);
}
Task<Result<std::unique_ptr<client::WatchStream>>> AggregatedClient::watch(
    client::Ref ref, client::ListOptions options) {
  if (!is_aggregated(ref)) co_return co_await direct_.watch(std::move(ref), std::move(options));
  co_return std::unique_ptr<client::WatchStream>(std::make_unique<RemoteWatch>(
      api_, unescaped_path(ref), std::move(options.resource_version)));
}
Task<Result<client::ObjectPtr>> AggregatedClient::create(client::Ref ref, api::Value object,
                                                         client::WriteOptions options) {
  if (!is_review(ref)) {
    co_return co_await direct_.create(std::move(ref), std::move(object), std::move(options));
  }
  SKIFF_CO_TRY(api::Value response,
               co_await api_.send(http::Method::post, unescaped_path(ref), std::move(object)));
  co_return api::Object::make(response);
}
Task<Result<client::ObjectPtr>> AggregatedClient::update(client::Ref ref, api::Value object,
                                                         client::WriteOptions options) {
  if (!is_aggregated(ref)) {
    co_return co_await direct_.update(std::move(ref), std::move(object), std::move(options));
  }
  const std::string path = unescaped_path(ref.of(object));
  SKIFF_CO_TRY(api::Value response, co_await api_.send(http::Method::put, path, std::move(object)));
  co_return api::Object::make(response);
}
Task<Result<client::ObjectPtr>> AggregatedClient::patch(client::Ref ref, api::PatchType type,
                                                        api::Value patch,
                                                        client::WriteOptions options) {
  return direct_.patch(std::move(ref), type, std::move(patch), std::move(options));
}

}  // namespace skiff::server
