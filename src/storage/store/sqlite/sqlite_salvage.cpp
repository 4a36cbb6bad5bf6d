// Decides for each key what the rows of a damaged database and a snapshot say about it.
#include "skiff/storage/store/salvage.hpp"

#include <map>
#include <set>

#include "sqlite/raw_database.hpp"

namespace skiff::store {
namespace {

// A copy of an intact row, which is decrypted only if it is needed.
struct KeptRow {
  KeptRow() = default;
  explicit KeptRow(const RawRecord& raw)
      : numbers(raw), attributes(raw.attributes), value(raw.value), author(raw.author) {}
  RawRecord view(std::string_view key) const {
    RawRecord raw = numbers;
    raw.key = key;
    raw.attributes = attributes;
    raw.value = value;
    raw.author = author;
    return raw;
  }
  RawRecord numbers;  // its views dangle
  std::string attributes, value, author;
};

struct KeyEvidence {
  KeptRow row;                       // the newest intact version; revision 0: none
  const Record* snapshot = nullptr;  // the version in the snapshot
  Revision written = 0;              // the newest write that is known to have happened
  Revision deleted = 0;              // the newest deletion
  bool in_database = false;

  bool has_row_in_snapshot() const {
    return snapshot != nullptr && snapshot->item->modified == row.numbers.revision;
  }
  Revision best() const {
    return std::max(row.numbers.revision, snapshot ? snapshot->item->modified : 0);
  }
};

// Any of these may be the column that is damaged.
struct DamagedRecord {
  std::string key;
  Revision revision, previous, created;
  bool erase;
};

struct Write {
  Revision previous = 0;
  bool erase = false;
};

using KeysByRevision = std::unordered_map<Revision, const std::string*>;

const std::string* find_key(const KeysByRevision& keys, Revision revision) {
  const auto found = keys.find(revision);
  return revision == 0 || found == keys.end() ? nullptr : found->second;
}

class Salvager {
 public:
  Salvager(const std::string& path, const Encryptor* encryptor)
      : path_(path), encryptor_(encryptor) {}

  Result<Salvage> run(WalScope scope, const SavedState& snapshot, std::optional<Revision> needed) {
    for (const Record& record : snapshot.records) keys_[record.item->key].snapshot = &record;
    const RowVisitors visitors{std::bind_front(&Salvager::add_record, this),
                               std::bind_front(&Salvager::add_superseded, this)};
    SKIFF_TRY(const RawScan scan, scan_database(path_, scope, visitors));
    has_damaged_frames_ = scan.has_damaged_frames;
    out_.closed = scan.closed;
    out_.revision = scan.durable;
    out_.incomplete = !scan.complete || scan.durable < needed.value_or(0);
    if (needed && scan.verified >= needed) {
      out_.incomplete = false;
      std::erase_if(damaged_, [&](const DamagedRecord& r) { return r.revision > scan.verified; });
    }
    out_.revision = std::max(out_.revision, snapshot.revision);
    assign_damaged_records();
    if (snapshot.revision > scan.newest) {
      const bool went_back = advance_to(snapshot.revision, scan.newest);
      out_.incomplete =
          needed ? out_.incomplete && snapshot.revision < *needed : out_.incomplete || went_back;
    }
    for (auto& [key, evidence] : keys_) SKIFF_CHECK(decide(key, evidence));  // data keys first
    for (const auto& [digest, has_later_rows] : scan.states) {
      if (needed ? digest.until >= *needed : has_later_rows) verify(digest);
    }
    return std::move(out_);
  }

  bool has_damaged_frames() const { return has_damaged_frames_; }

 private:
  // `expected` is that of the state before the newest rows.
  void verify(StateDigest expected) {
    const Revision until = expected.until;
    for (const auto& [revision, write] : durable_writes_) {
      if (revision > until) expected.apply(revision, write.previous, write.erase);
    }
    StateDigest found;
    for (const Record& record : out_.state) {
      if (!record.is_volatile) found.add_version(record.item->modified);
    }
    if (!found.has_same_rows(expected)) return;
    out_.verified = true;
    out_.incomplete = false;
  }

  void add_intact(const RawRecord& raw, KeyEvidence& evidence) {
    superseded_.insert(raw.previous);
    if ((raw.flags & kErase) != 0) {
      evidence.deleted = std::max(evidence.deleted, raw.revision);
    } else if (raw.revision > evidence.row.numbers.revision) {
      evidence.row = KeptRow(raw);
      if (evidence.has_row_in_snapshot()) std::string().swap(evidence.row.value);  // saves memory
    }
  }

  void add_record(const RawRecord& raw) {
    if (checksum_of(raw) != raw.checksum) {
      damaged_.push_back({std::string(raw.key), raw.revision, raw.previous, raw.created,
                          (raw.flags & kErase) != 0});
      return;
    }
    KeyEvidence& evidence = keys_[std::string(raw.key)];
    evidence.in_database = true;
    evidence.written = std::max(evidence.written, raw.revision);
    if ((raw.flags & kVolatile) == 0)
      durable_writes_[raw.revision] = {raw.previous, (raw.flags & kErase) != 0};
    add_intact(raw, evidence);
  }

  // The entry also names the revision that followed it.
  void add_superseded(const RawRecord& raw, const BlockEntry& entry) {
    KeyEvidence& evidence = keys_[entry.key];
    evidence.written = std::max(evidence.written, entry.position / 2);
    if (entry.position % 2 == 1) evidence.deleted = std::max(evidence.deleted, entry.revision);
    if (entry.position % 2 == 0 && checksum_of(raw) == raw.checksum) add_intact(raw, evidence);
  }

  // One changed bit can turn a key into another that exists, so the revisions identify it first.
  void assign_damaged_records() {
    if (damaged_.empty()) return;
    const bool links_verified = !out_.incomplete;
    KeysByRevision by_version, by_creation;
    for (const auto& [key, evidence] : keys_) {
      const RawRecord& row = evidence.row.numbers;
      by_version[evidence.written] = by_version[row.revision] = by_creation[row.created] = &key;
      if (const Item* item = evidence.snapshot ? evidence.snapshot->item.get() : nullptr)
        by_version[item->modified] = by_creation[item->created] = &key;
    }
    for (const DamagedRecord& record : damaged_) {
      if (links_verified) superseded_.insert(record.previous);
    }
    for (const DamagedRecord& record : damaged_) {
      if (superseded_.contains(record.revision) && record.revision != 0) continue;
      const std::string* key = find_key(by_version, record.revision);
      if (key == nullptr) key = find_key(by_version, record.previous);
      const auto spelled = keys_.find(record.key);
      if (key == nullptr && spelled != keys_.end() && has_current_row(spelled->second)) {
        out_.incomplete = true;  // the record is that of another key
        continue;
      }
      if (key == nullptr && spelled == keys_.end()) key = find_key(by_creation, record.created);
      KeyEvidence& evidence = keys_[key != nullptr ? *key : record.key];
      evidence.in_database = true;
      evidence.written = std::max({evidence.written, record.revision, Revision{1}});
      if (record.erase && links_verified)
        evidence.deleted = std::max(evidence.deleted, record.revision);
    }
  }

  // Takes a snapshot that is newer than the intact rows for the state at its revision. Returns
  // whether it has durable writes that they lack, so that later ones may be lost too.
  bool advance_to(Revision snapshot, Revision newest_row) {
    bool differs = false;
    for (auto& [key, evidence] : keys_) {
      if (const Record* saved = evidence.snapshot) {
        differs |= !saved->is_volatile && saved->item->modified > newest_row;
        evidence.in_database = true;
        evidence.written = std::max(evidence.written, saved->item->modified);
      } else {
        differs |= evidence.in_database && evidence.deleted < evidence.written &&
                   (evidence.row.numbers.flags & kVolatile) == 0;
        evidence.deleted = std::max(evidence.deleted, snapshot);
      }
    }
    return differs;
  }

  bool has_current_row(const KeyEvidence& evidence) const {
    const Revision revision = evidence.row.numbers.revision;
    return revision != 0 && revision == evidence.written && !superseded_.contains(revision);
  }

  Result<void> decide(const std::string& key, KeyEvidence& evidence) {
    // Each version of the record has the data keys of the earlier ones.
    if (evidence.snapshot) (void)load_data_keys(encryptor_, *evidence.snapshot->item);
    // A snapshot can be from before a restore of an earlier one.
    if (evidence.snapshot && !out_.incomplete &&
        evidence.snapshot->item->modified > evidence.written)
      evidence.snapshot = nullptr;
    const bool may_exist = evidence.in_database || out_.incomplete;
    if (!may_exist || evidence.deleted >= std::max(evidence.written, evidence.best())) return {};
    std::optional<Record> record;
    if (evidence.row.numbers.revision == evidence.best() && evidence.best() > evidence.deleted &&
        !evidence.has_row_in_snapshot()) {
      Result<Record> decoded = decode_record(evidence.row.view(key), encryptor_, path_);
      if (!decoded && decoded.error().reason != kDamagedDatabase) return decoded.error();
      if (decoded) record = std::move(*decoded);
    }
    if (!record && evidence.snapshot && evidence.snapshot->item->modified > evidence.deleted)
      record = *evidence.snapshot;
    evidence.row = KeptRow();
    if (!record) {
      out_.lost.push_back(key);
      return {};
    }
    SKIFF_CHECK(load_data_keys(encryptor_, *record->item));
    if (!evidence.in_database || record->item->modified != evidence.written)
      out_.outdated.push_back(key);
    out_.state.push_back(std::move(*record));
    return {};
  }

  const std::string& path_;
  const Encryptor* encryptor_;
  std::map<std::string, KeyEvidence> keys_;
  std::vector<DamagedRecord> damaged_;
  std::set<Revision> superseded_;                       // according to verified links
  std::unordered_map<Revision, Write> durable_writes_;  // the intact rows of `records`
  bool has_damaged_frames_ = false;
  Salvage out_;
};

}  // namespace

Result<Salvage> salvage_database(const std::string& path, const Encryptor* encryptor,
                                 const SavedState& snapshot, std::optional<Revision> needed) {
  {
    // What a power cut has left of an unacknowledged write is no damage.
    Salvager as_at_start(path, encryptor);
    SKIFF_TRY(Salvage found, as_at_start.run(WalScope::before_damage, snapshot, needed));
    if (found.is_lossless() || !as_at_start.has_damaged_frames()) return found;
  }
  return Salvager(path, encryptor).run(WalScope::all, snapshot, needed);
}

}  // namespace skiff::store
