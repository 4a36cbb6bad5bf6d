// Re-encrypts objects after the encryption key or the set of covered resources has changed.
#include <set>

#include "skiff/base/files.hpp"
#include "skiff/membership/encryption.hpp"
#include "skiff/pki/certificate.hpp"
#include "skiff/registry/scan.hpp"

namespace skiff::membership {
namespace {

constexpr std::size_t kPageSize = 64;
constexpr Duration kPageDelay = 5ms;  // between pages: other writers come first
constexpr Duration kRewriteRetryDelay = 5s;
constexpr Duration kRetireCheckPeriod = 10min;

}  // namespace

store::Op rewrite_op(const store::Item& item) {
  static const auto kAuthor = std::make_shared<const std::string>("system:skiff/encryption");
  store::Op op;
  op.key = item.key;
  op.value = item.value;
  op.expect = item.modified;
  op.attributes = item.attributes;
  op.author = kAuthor;
  const std::string_view token = registry::scan::find(item.value, {"metadata", "resourceVersion"});
  if (token.size() >= 2) {
    const auto at = static_cast<std::size_t>(token.data() - item.value.data()) + 1;
    op.value.erase(at, token.size() - 2);
    op.revision_slot = static_cast<std::uint32_t>(at);
  }
  return op;
}

bool Encryption::needs_rewrite() const {
  return progress_.encrypted_with != encryptor_->keys()->ids().front() ||
         progress_.resources != resources_;
}

bool Encryption::store_needs_other_keys() const {
  return needs_rewrite() || !progress_.rotating_to.empty() || !store_ ||
         store_->compacted() < progress_.revision;
}

void Encryption::start(TaskGroup& group, store::Store& store,
                       std::function<bool(store::Revision)> old_keys_unused) {
  group_ = &group;
  store_ = &store;
  old_keys_unused_ = std::move(old_keys_unused);
  rewriting_ = retiring_ = false;  // after a restart, the tasks have been cancelled
  schedule_rewrite();
}

void Encryption::schedule_rewrite() {
  if (!group_) return;
  if (needs_rewrite()) {
    rewrite_pending_ = true;
    if (!std::exchange(rewriting_, true)) group_->spawn("encryption: rewrite", rewrite());
  } else if (!retiring_ && encryptor_->keys()->size() > 1 && source_ == Source::generated) {
    retiring_ = true;
    group_->spawn("encryption: retire keys", retire_old_keys());
  }
}

// Returns false if the page must be retried. Advances `*from`, which is empty after the last page.
Task<bool> Encryption::rewrite_page(std::string prefix, std::string* from) {
  store::Range range = store::Range::prefix(prefix);
  if (!from->empty()) range.begin = *from;
  const auto page = store_->range(range, kPageSize);
  if (!page) co_return false;
  std::vector<store::Op> ops;
  for (const store::ItemPtr& item : page->items) ops.push_back(rewrite_op(*item));
  if (!ops.empty()) {
    const auto results = co_await store_->commit(std::move(ops));
    for (const auto& result : results) {
      // A concurrent writer has already re-encrypted or deleted it.
      const bool succeeded =
          result || result.error().code == Code::conflict || result.error().code == Code::not_found;
      if (!succeeded) co_return false;
    }
    rewritten_ += results.size();
  }
  *from = page->more ? page->items.back()->key + '\0' : std::string();
  co_return true;
}

Task<void> Encryption::rewrite() {
  // Resources that are no longer encrypted must be rewritten as plaintext.
  std::vector<std::string> resources;
  for (std::size_t at = 0; at < progress_.resources.size();) {
    const std::size_t end = std::min(progress_.resources.find(',', at), progress_.resources.size());
    resources.push_back(progress_.resources.substr(at, end - at));
    at = end + 1;
  }
  while (rewrite_pending_) {
    rewrite_pending_ = false;
    const std::string id = encryptor_->keys()->ids().front();
    std::set<std::string> prefixes(encryptor_->prefixes().begin(), encryptor_->prefixes().end());
    if (const auto before = encryption_prefixes(resources)) {
      prefixes.insert(before->begin(), before->end());
    }
    rewritten_ = 0;
    total_ = 0;
    for (const std::string& prefix : prefixes) {
      const auto first = store_->range(store::Range::prefix(prefix), 1);
      if (first) total_ += first->items.size() + first->remaining;
    }
    for (const std::string& prefix : prefixes) {
      std::string from;
      for (bool more = true; more;) {
        const bool succeeded = co_await rewrite_page(prefix, &from);
        more = !succeeded || !from.empty();
        if (more) co_await env_.clock->sleep_for(succeeded ? kPageDelay : kRewriteRetryDelay);
      }
    }
    progress_.encrypted_with = id;
    progress_.resources = resources_;
    progress_.revision = store_->revision();
    if (const auto ok = write_progress(); !ok) {
      log::warn("membership", "failed to save re-encryption progress", {{"error", ok.error()}});
    }
    log::info("membership", "re-encryption with the newest key completed",
              {{"key", id}, {"objects", rewritten_}});
  }
  rewriting_ = false;
  schedule_rewrite();
}

// Removes generated keys once no readable data is encrypted with them.
Task<void> Encryption::retire_old_keys() {
  for (;;) {
    const bool old_keys_obsolete =
        !store_needs_other_keys() && old_keys_unused_(progress_.revision);
    if (old_keys_obsolete || encryptor_->keys()->size() < 2) break;
    co_await env_.clock->sleep_for(kRetireCheckPeriod);
  }
  retiring_ = false;
  if (encryptor_->keys()->size() < 2) co_return;
  const pki::EncryptionKeys kept = encryptor_->keys()->keep(1);
  const Result<void> written = files::write_private(
      origin_,
      "# Older keys were removed: nothing was encrypted with them any more.\n" + kept.to_text());
  if (!written) {
    log::warn("membership", "failed to remove old encryption keys", {{"error", written.error()}});
    co_return;
  }
  encryptor_->set_keys(kept);
  log::info("membership", "old encryption keys removed");
}

}  // namespace skiff::membership
