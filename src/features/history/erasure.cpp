#include "erasure.hpp"

#include "skiff/controlplane/apiserver/node_bindings.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/storage/store/history_erasure.hpp"

namespace skiff::history {
namespace {

// Followed by the key of a Secret. The value is the revision of its deletion.
constexpr std::string_view kErasureRecords = "/skiff/erasures/keys";
// Followed by the name of a server. The value is the revision of the newest record it has applied.
constexpr std::string_view kErasureConfirmations = "/skiff/erasures/servers/";
constexpr Duration kErasureRetryDelay = 5s;

store::Revision revision_in(const store::Item& item) {
  return parse_integer<store::Revision>(item.value).value_or(0);
}

// Without a name, the prefix of all Secrets in the namespace.
std::string secret_key(const apiserver::Attributes& a) {
  return registry::key_range({api::find_resource("", "v1", "secrets"), a.ns, a.name, ""}).begin;
}

store::Op put_revision(std::string key, store::Revision revision) {
  store::Op op;
  op.key = std::move(key);
  op.value = fmt::to_string(revision);
  return op;
}

apiserver::Attributes erasure_attributes(const http::Request& request) {
  const bool erases = request.method == http::Method::post;
  apiserver::Attributes a;
  a.verb = erases ? "delete" : "list";
  a.resource = "secrets";
  a.subresource = "history";
  a.ns = request.query.get("namespace");
  if (erases) a.name = request.query.get("name");
  a.narrow("", "");
  return a;
}

// The revision of the last deletion of `key` after `after`, or 0.
Task<Result<store::Revision>> last_deletion(store::Store* store, std::string key,
                                            store::Revision after) {
  constexpr std::size_t kRecordsPerRead = 16;
  const store::Range range = store::Range::key(key);
  after = std::max(after, store->compacted_in(range));
  for (store::Revision deletion = 0;;) {
    SKIFF_CO_TRY(const auto records, co_await store->history(range, after, 0, kRecordsPerRead));
    if (records.empty()) co_return deletion;
    for (const store::Record& record : records) {
      after = record.item->modified;
      if (record.erase) deletion = after;
    }
  }
}

// etcd can only compact all keys.
Task<Result<void>> check_discarding_all(apiserver::RouteCall* call) {
  const std::string effect = "with etcd, this discards the whole history of the cluster";
  apiserver::Attributes everything = call->attributes();
  everything.group = everything.resource = "*";
  everything.ns = everything.name = "";
  const Result<void> allowed = co_await call->authorize(everything);
  if (!allowed) co_return annotate(allowed.error(), effect);
  if (call->request().query.get("discardAll") == "true") co_return Result<void>();
  co_return bad_request(effect + ", so that no earlier change can be undone; to accept, add --yes");
}

Task<Result<ErasedSecrets>> list_erased(const store::Store* store, apiserver::RouteCall* call) {
  SKIFF_CO_TRY(const store::Revision visible_after, co_await call->visible_after());
  const std::string prefix = std::string(kErasureRecords) + secret_key(call->attributes());
  SKIFF_CO_TRY(const store::Page page, store->range(store::Range::prefix(prefix)));
  ErasedSecrets out;
  for (const store::ItemPtr& item : page.items) {
    if (revision_in(*item) > visible_after)
      out.revisions[item->key.substr(prefix.size())] = revision_in(*item);
  }
  co_return out;
}

}  // namespace

Eraser::Eraser(registry::Registry& registry, std::string server_name)
    : registry_(registry),
      store_(registry.store()),
      server_name_(std::move(server_name)),
      mutex_(registry.env().executor) {}

apiserver::Route Eraser::route() {
  return {.path = kErasuresPath,
          .subject = apiserver::Route::Subject::cluster,
          .allows_post = true,
          .attributes = erasure_attributes,
          .serve = [this](apiserver::RouteCall* call) { return serve(call); }};
}

Task<Result<void>> Eraser::serve(apiserver::RouteCall* call) {
  const apiserver::Attributes& a = call->attributes();
  const bool erases = call->request().method == http::Method::post;
  if (a.ns.empty() || (erases && a.name.empty()) || (a.ns + a.name).find('/') != std::string::npos)
    co_return bad_request("expected the namespace and the name of a Secret, without '/'");
  std::string body;
  if (erases) {
    SKIFF_CO_TRY(const ErasureStatus status, co_await erase(call));
    body = api::record_json(status);
  } else {
    SKIFF_CO_TRY(const ErasedSecrets erased, co_await list_erased(&store_, call));
    body = api::record_json(erased);
  }
  call->respond(apiserver::json_text_response(std::move(body)));
  co_return Result<void>();
}

Task<Result<ErasureStatus>> Eraser::erase(apiserver::RouteCall* call) {
  const std::string key = secret_key(call->attributes());
  SKIFF_CO_CHECK(co_await store_.barrier());
  SKIFF_CO_TRY(const store::ItemPtr record, co_await record_erasure(call, key));
  const Result<void> applied = co_await apply_records();
  if (!applied) co_return annotate(applied.error(), "the server keeps trying to erase it");
  ErasureStatus status;
  status.revision = revision_in(*record);
  status.exists = store_.get(key).has_value();
  status.replicated = store_.may_lag();
  status.discarded_all = !store::erases_single_keys(store_);
  // A single server's store may have the names of servers from before a restore.
  if (!status.replicated) co_return status;
  for (std::string& server : apiserver::NodeBindings(registry_).server_names()) {
    if (confirmed_by(server) < record->modified)
      status.pending_servers.push_back(std::move(server));
  }
  co_return status;
}

// Returns the record for the last deletion of `key`, which an earlier request may have written.
Task<Result<store::ItemPtr>> Eraser::record_erasure(apiserver::RouteCall* call, std::string key) {
  SKIFF_CO_TRY(const store::Revision visible_after, co_await call->visible_after());
  SKIFF_CO_TRY(const store::Revision deletion, co_await last_deletion(&store_, key, visible_after));
  const std::string record_key = std::string(kErasureRecords) + key;
  const Result<store::ItemPtr> known = store_.get(record_key);
  if (known && revision_in(**known) >= std::max(deletion, visible_after + 1)) co_return known;
  const apiserver::Attributes& a = call->attributes();
  const std::string name = fmt::format("secret/{} in namespace {}", a.name, a.ns);
  if (deletion == 0 && store_.get(key)) co_return bad_request(name + " exists; delete it first");
  if (deletion == 0) {
    co_return Error{Code::not_found, "the history of this server has no deletion of " + name};
  }
  if (!store::erases_single_keys(store_)) SKIFF_CO_CHECK(co_await check_discarding_all(call));
  store::Op op = put_revision(record_key, deletion);
  op.expect = known ? (*known)->modified : 0;
  co_return co_await store_.commit_one(std::move(op));
}

store::Revision Eraser::confirmed_by(const std::string& server) const {
  const Result<store::ItemPtr> item = store_.get(std::string(kErasureConfirmations) + server);
  return item ? revision_in(**item) : 0;
}

// A new process also applies the records that are confirmed, because the database may be another:
// a server that joins again replays the Raft log.
Task<Result<void>> Eraser::apply_records() {
  const auto lock = co_await mutex_.lock();
  SKIFF_CO_TRY(const store::Page page, store_.range(store::Range::prefix(kErasureRecords)));
  store::Erasures erasures;
  store::Revision newest = applied_;
  for (const store::ItemPtr& item : page.items) {
    if (item->modified <= applied_) continue;
    newest = std::max(newest, item->modified);
    // etcd has the last state of a deleted key until the next write.
    erasures[item->key.substr(kErasureRecords.size())] =
        store::erases_single_keys(store_) ? revision_in(*item) : item->modified;
  }
  const bool confirmed = confirmed_by(server_name_) >= newest;
  if (!erasures.empty()) {
    const auto rewrite =
        confirmed ? store::FileRewrite::if_versions_found : store::FileRewrite::always;
    SKIFF_CO_CHECK(co_await store::erase_history(&store_, std::move(erasures), rewrite));
    applied_ = newest;
  }
  if (confirmed) co_return Result<void>();
  store::Op confirmation = put_revision(std::string(kErasureConfirmations) + server_name_, newest);
  SKIFF_CO_CHECK(co_await store_.commit_one(std::move(confirmation)));
  log::info("history", "erased deleted Secrets from the history", {{"revision", newest}});
  co_return Result<void>();
}

Task<void> Eraser::run() {
  for (;;) {
    const auto watch = store_.watch({.range = store::Range::prefix(kErasureRecords)});
    const Result<void> applied = co_await apply_records();
    if (!applied) {
      log::warn("history", "failed to erase deleted Secrets from the history; retrying",
                {{"error", applied.error()}});
    }
    if (applied && watch && co_await (*watch)->next()) continue;
    co_await registry_.env().clock->sleep_for(kErasureRetryDelay);
  }
}

}  // namespace skiff::history
