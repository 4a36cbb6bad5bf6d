#include "codec.hpp"

#include "skiff/storage/store/transaction.hpp"

namespace skiff::etcd {
namespace {

constexpr std::size_t kMaxAuthors = 1000;  // kept for sharing

}  // namespace

store::Range Keys::objects(const store::Range& range) const {
  store::Range out;
  out.begin = objects_ + range.begin;
  out.end = range.end.empty() ? store::Range::prefix(objects_).end : objects_ + range.end;
  return out;
}

bool Keys::is_own(std::string_view etcd_key) const {
  for (const std::string* key : {&format, &cluster, &compaction, &instance, &leader, &newest}) {
    if (etcd_key == *key) return true;
  }
  return etcd_key.starts_with(servers) || is_object(etcd_key);
}

Envelope Codec::envelope(const store::Op& op) const {
  Envelope e;
  e.erase = op.type == store::Op::Type::erase;
  e.is_volatile = op.is_volatile;
  if (e.erase) e.key = op.key;
  if (op.author) e.author = *op.author;
  e.slot = op.revision_slot;
  e.attributes = op.attributes;
  e.encrypted = encryptor_ && encryptor_->covers(op.key);
  e.value = e.encrypted ? encryptor_->encrypt(op.key, op.value) : op.value;
  return e;
}

Result<std::string> Codec::decrypt(std::string_view key, const Envelope& e) const {
  if (!e.encrypted) return e.value;
  if (!encryptor_) return Error{Code::invalid, "it is encrypted, and no key is configured"};
  SKIFF_TRY(std::string value, encryptor_->decrypt(key, e.value));
  if (e.slot != store::kNoSlot && e.slot > value.size()) {
    return Error{Code::invalid, "it is corrupt"};
  }
  return value;
}

Result<void> Codec::use_data_keys(const std::vector<store::Record>& records) {
  for (const store::Record& record : records) {
    if (record.item->key != store::kDataKeysKey) continue;
    SKIFF_CHECK(store::use_data_keys(encryptor_, *record.item));
    data_keys_revision_ = record.item->modified;
  }
  return {};
}

store::Author Codec::author(const std::string& name) {
  if (name.empty()) return nullptr;
  const auto it = authors_.find(name);
  if (it != authors_.end()) return it->second;
  if (authors_.size() >= kMaxAuthors) authors_.clear();
  auto created = std::make_shared<const std::string>(name);
  authors_.emplace(name, created);
  return created;
}

Result<store::Record> Codec::make(std::string key, Envelope e, Revision created,
                                  Revision modified) {
  auto value = decrypt(key, e);
  if (!value) return annotate(value.error(), "\"" + key + "\" in etcd");
  auto item = std::make_shared<store::Item>();
  item->key = std::move(key);
  item->value = insert_revision(std::move(*value), e.slot, modified);
  item->created = created;
  item->modified = modified;
  item->attributes = std::move(e.attributes);
  SKIFF_CHECK(store::load_data_keys(encryptor_.get(), *item));
  store::Record record;
  record.item = std::move(item);
  record.previous = e.previous;
  record.erase = e.erase;
  record.is_volatile = e.is_volatile;
  record.time = WallTime{std::chrono::microseconds(e.time)};
  record.author = author(e.author);
  return record;
}

Result<store::Record> Codec::record(const KeyValue& kv) {
  if (!keys.is_object(kv.key)) {
    return invalid("etcd's response is malformed: it contains a key that was not requested");
  }
  auto e = decode(kv.value);
  if (!e) return annotate(e.error(), "\"" + kv.key + "\" in etcd");
  std::string key(keys.store_key(kv.key));
  if (e->erase || key.empty()) {
    return Error{Code::invalid, "\"" + kv.key + "\" in etcd: it was not written by skiff"};
  }
  return make(std::move(key), std::move(*e), kv.created, kv.modified);
}

Result<store::Record> Codec::tombstone_record(const KeyValue& newest) {
  auto e = decode(newest.value);
  if (!e) return annotate(e.error(), "\"" + newest.key + "\" in etcd");
  if (!e->erase || e->key.empty()) {
    return Error{Code::invalid, "\"" + newest.key + "\" in etcd: it was not written by skiff"};
  }
  std::string key = e->key;
  const Revision created = e->created;
  return make(std::move(key), std::move(*e), created, newest.modified);
}

Result<RecordAssembler::Assembled> RecordAssembler::feed(const WatchResponse& response) {
  Assembled out;
  for (const WatchEvent& event : response.events) {
    if (event.kv.modified < revision_ || event.kv.modified <= finished_) {
      return Error{Code::invalid, "etcd's response is malformed: revisions decrease"};
    }
    if (event.kv.modified != revision_) {
      SKIFF_CHECK(finish(out));
      if (out.foreign_revision != 0) return out;
      revision_ = event.kv.modified;
    }
    if (event.kv.key == codec_.keys.newest) {
      has_newest_ = !event.erase;
      newest_ = event.kv;
    } else if (codec_.keys.is_object(event.kv.key)) {
      if (changes_.size() <= store::kMaxTransactionKeys) changes_.push_back(event);
    }
  }
  if (!response.fragment) SKIFF_CHECK(finish(out));
  return out;
}

Result<void> RecordAssembler::finish(Assembled& out) {
  finished_ = revision_;
  const std::vector<WatchEvent> changes = std::exchange(changes_, {});
  const bool by_skiff =
      std::exchange(has_newest_, false) && changes.size() <= store::kMaxTransactionKeys;
  std::vector<store::Record> records;
  for (std::size_t i = 0; by_skiff && i < changes.size(); ++i) {
    const WatchEvent& change = changes[i];
    SKIFF_TRY(auto record,
              change.erase ? codec_.tombstone_record(newest_) : codec_.record(change.kv));
    if (record.item->key != codec_.keys.store_key(change.kv.key)) break;
    records.push_back(std::move(record));
  }
  if (records.size() == changes.size()) {
    out.records.insert(out.records.end(), records.begin(), records.end());
  } else {
    out.foreign_revision = revision_;
  }
  return {};
}

}  // namespace skiff::etcd
