#include "offline_store.hpp"

#include <filesystem>

#include "skiff/api/editors/meta.hpp"
#include "skiff/api/format_version.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::agent {
namespace {

constexpr std::size_t kMaxResponseBytes = 32U << 20U;
constexpr std::size_t kWriteBytesPerSecond = 4096;  // for each response
constexpr Duration kWriteBurst = 1min;              // unused time that may be spent at once
constexpr Duration kWriteDelay = 50ms;
constexpr Duration kLazyWriteDelay = 6h;
constexpr Duration kWriteRetryDelay = 30s;
constexpr const char* kEncryptionContext = "offline cache";

struct ResponseFile {
  CachedResponse response;  // its objects are large, so they are moved separately
  bool autonomous = false;

  void json_fields(api::JsonFields& f) {
    f("key", response.key);
    f("autonomous", autonomous);
    f("verb", api::Numbered{response.verb, CachedResponse::Verb::token});
    client::Ref& ref = response.ref;
    std::size_t index = 0;
    for (std::string* part : {&ref.group, &ref.version, &ref.resource, &ref.ns, &ref.name})
      f.object("ref").element(index++).visit(*part);
  }
};

TimePoint due_time(const CachedResponse& response) {
  return response.lazy ? std::max(response.next_write, response.lazy_until) : response.next_write;
}

}  // namespace

OfflineStore::OfflineStore(Env env, std::string directory, daemon::RootKeyring keys,
                           CachedPods pods, std::size_t capacity)
    : env_(env),
      directory_(std::move(directory)),
      keys_(std::move(keys)),
      pods_(pods),
      capacity_(capacity),
      changed_(env.executor) {}

std::string OfflineStore::path_of(const std::string& key) const {
  return directory_ + "/" + pki::sha256_hex(key);
}

std::string OfflineStore::encode(const CachedResponse& response) const {
  api::Value out = api::encode_record(
      ResponseFile{{response.key, response.verb, response.ref}, pods_ == CachedPods::autonomous});
  api::Value& objects = out.member("objects");
  for (const auto& [name, object] : response.objects) {
    if (!is_stored(pods_, *object)) continue;
    api::Value& copy = objects.push_back(object->root());
    api::edit<api::metav1::PartialObjectMetadata>(copy).metadata().clear_managed_fields();
  }
  return formats::kOfflineCache.with_version(api::to_json(out));
}

Result<CachedResponsePtr> OfflineStore::read_file(const std::string& path) const {
  SKIFF_TRY(const std::string encrypted, files::read(path, 2 * kMaxResponseBytes));
  SKIFF_TRY(const std::string text, keys_.decryption_keys().decrypt(kEncryptionContext, encrypted));
  SKIFF_TRY(api::Value in, api::parse_stored_json(text));
  SKIFF_CHECK(api::check_format_version(formats::kOfflineCache, in, path));
  SKIFF_TRY(ResponseFile file, api::decode_record<ResponseFile>(in));
  auto out = std::make_shared<CachedResponse>(std::move(file.response));
  if (path != path_of(out->key)) return invalid("the write was interrupted");
  if (file.autonomous != (pods_ == CachedPods::autonomous)) return CachedResponsePtr();
  out->file_key = pki::encrypted_with(encrypted).value_or("");
  for (api::Value& item : in.member("objects").mutable_items()) {
    const api::ObjectPtr object = api::Object::make(item);
    out->objects[object->key()] = object;
  }
  return out;
}

void OfflineStore::load() {
  std::error_code ec;
  for (const auto& file : std::filesystem::directory_iterator(directory_, ec)) {
    const Result<CachedResponsePtr> response = read_file(file.path());
    if (response && *response && insert(*response)) continue;
    if (!response) {
      log::warn("agent", "discarding an unusable file of the offline cache",
                {{"file", file.path().string()}, {"error", response.error()}});
      const auto key =
          pki::encrypted_with(files::read_or_empty(file.path(), 2 * kMaxResponseBytes));
      const bool is_unfinished = file.path().has_extension();
      if (!is_unfinished && key && !keys_.decryption_keys().contains(*key)) {
        report_unknown_key_(
            file.path(),
            "a file of the offline cache was damaged, or has a key that this node no longer has");
      } else if (!is_unfinished && response.error().reason != formats::kNewerFormat) {
        report_(file.path(),
                "a file of the offline cache was damaged; until a server has sent its "
                "objects again, pods that need them do not start");
      }
    }
    std::filesystem::remove(file.path(), ec);
  }
}

Task<Result<void>> OfflineStore::scrub() {
  constexpr Duration kPause = 100ms;
  std::vector<std::string> keys;
  for (const auto& [key, response] : responses_) keys.push_back(key);
  for (const std::string& key : keys) {
    co_await env_.clock->sleep_for(kPause);
    const auto lock = co_await write_mutex_.lock();
    const CachedResponsePtr response = find(key);
    if (!response || response->file_key.empty()) continue;
    const bool damaged = co_await env_.blocking->run([this, path = path_of(key)] {
      const Result<std::string> text = files::read_uncached(path, 2 * kMaxResponseBytes);
      if (text ? keys_.decryption_keys().decrypt(kEncryptionContext, *text).has_value()
               : !files::is_lost(text.error()))
        return false;
      report_(path, "a file of the offline cache was damaged; skiff rewrites it from memory");
      return true;
    });
    if (!damaged) continue;
    response->file_key.clear();
    changed(response, Urgency::prompt);
  }
  co_return Result<void>();
}

CachedResponsePtr OfflineStore::find(const std::string& key) const {
  const auto it = responses_.find(key);
  return it == responses_.end() ? nullptr : it->second;
}

CachedResponsePtr OfflineStore::find_or_add(const std::string& key, CachedResponse::Verb verb,
                                            client::Ref ref) {
  if (CachedResponsePtr known = find(key)) return known;
  auto response = std::make_shared<CachedResponse>(CachedResponse{key, verb, std::move(ref)});
  if (insert(response)) return response;
  log::warn("agent", "the offline cache is full", {{"request", key}});
  response->removed = true;
  return response;
}

bool OfflineStore::insert(const CachedResponsePtr& response) {
  // The node's components make a fixed number of cluster-wide lists, and all pods depend on them.
  if (response->verb != CachedResponse::Verb::list || !response->ref.ns.empty()) {
    response->lease = shares_.acquire(response->ref.ns);
    if (!response->lease) return false;
    response->lease.on_revoked([this, key = response->key] { evict(key); });
  }
  responses_[response->key] = response;
  return true;
}

void OfflineStore::evict(const std::string& key) {
  const CachedResponsePtr response = find(key);
  responses_.erase(key);
  response->removed = response->dirty = true;
  evicted_.push_back(response);
  changed_.notify_all();
}

bool OfflineStore::may_refuse_list(const client::Ref& ref) const noexcept {
  return !ref.ns.empty() && responses_.size() >= capacity_;
}

void OfflineStore::reencrypt() {
  const std::vector<std::string> ids = keys_.root_keys().ids();
  for (const auto& [key, response] : responses_) {
    if (!ids.empty() && !response->file_key.empty() && response->file_key != ids.front())
      changed(response, Urgency::prompt);
  }
}

void OfflineStore::changed(const CachedResponsePtr& response, Urgency urgency) {
  if (urgency == Urgency::none) return;
  const TimePoint before = response->dirty ? due_time(*response) : TimePoint::max();
  if (!std::exchange(response->dirty, true)) {
    response->lazy = true;
    response->lazy_until = env_.clock->now() + kLazyWriteDelay;
  }
  if (urgency > Urgency::lazy) response->lazy = false;
  if (urgency == Urgency::durable) ++response->awaited;
  if (urgency > Urgency::throttled && !failing_)
    response->next_write = std::min(response->next_write, env_.clock->now());
  if (due_time(*response) < before) changed_.notify_all();
}

Task<void> OfflineStore::wait_until_durable(CachedResponsePtr response) {
  if (response->awaited > 0) co_await save(std::move(response));
}

Task<void> OfflineStore::save(CachedResponsePtr response) {
  const auto lock = co_await write_mutex_.lock();
  if (!response->dirty) co_return;
  const std::string path = path_of(response->key);
  const std::string text = response->removed ? "" : encode(*response);
  if (response->removed && find(response->key)) co_return;  // the file belongs to its successor
  const pki::EncryptionKeys keys = keys_.root_keys();
  const auto write = [&]() -> Result<void> {
    Result<void> written;
    if (!text.empty() && keys.size() == 0) {
      written = unavailable("there is no root key");
    } else if (text.size() > kMaxResponseBytes) {
      written = Error{Code::too_large, "the response exceeds 32 MiB"};
    } else if (!text.empty()) {
      written = files::write_private(path, keys.encrypt(*env_.random, kEncryptionContext, text));
    }
    // An outdated file could restart a pod that has been replaced.
    std::error_code ec;
    if (text.empty() || !written) std::filesystem::remove(path, ec);
    return written;
  };
  // Changes made during the write mark the response again. A cancelled write leaves it marked.
  response->dirty = false;
  const int awaited = response->awaited;
  ScopeExit mark_dirty([&] { changed(response); });
  const Result<void> written = co_await env_.blocking->run(write);
  if (written) mark_dirty.release();
  response->awaited -= awaited;
  response->file_key = written && !text.empty() ? keys.ids().front() : "";
  const TimePoint now = env_.clock->now();
  const Duration cost = std::chrono::milliseconds(text.size() * 1000 / kWriteBytesPerSecond);
  response->next_write = std::clamp<TimePoint>(response->next_write, now - kWriteBurst, now) + cost;
  if (!written) response->next_write = std::max(response->next_write, now + kWriteRetryDelay);
  if (!written && !failing_) {
    log::error("agent", "failed to write the offline cache",
               {{"request", response->key}, {"error", written.error()}});
  }
  failing_ = !written;
}

Task<void> OfflineStore::remove(CachedResponsePtr response) {
  if (find(response->key) != response) co_return;
  responses_.erase(response->key);
  response->lease = {};
  response->removed = response->dirty = true;
  co_await save(std::move(response));
}

Task<void> OfflineStore::save_due(TimePoint now) {
  std::vector<CachedResponsePtr> due = evicted_;
  const std::size_t evicted = due.size();
  for (const auto& [key, response] : responses_) {
    if (response->dirty && due_time(*response) <= now) due.push_back(response);
  }
  for (const CachedResponsePtr& response : due) co_await save(response);
  evicted_.erase(evicted_.begin(), evicted_.begin() + static_cast<std::ptrdiff_t>(evicted));
}

Task<void> OfflineStore::run() {
  for (;;) {
    TimePoint next = evicted_.empty() ? TimePoint::max() : env_.clock->now();
    for (const auto& [key, response] : responses_) {
      if (response->dirty) next = std::min(next, due_time(*response));
    }
    if (next == TimePoint::max()) {
      co_await changed_.wait();
    } else if (next > env_.clock->now()) {
      co_await race(changed_.wait(), env_.clock->sleep_until(next));
    }
    co_await env_.clock->sleep_for(kWriteDelay);
    co_await save_due(env_.clock->now());
  }
}

Task<void> OfflineStore::flush() { return save_due(TimePoint::max()); }

}  // namespace skiff::agent
