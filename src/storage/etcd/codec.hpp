// Converts between the store's keys and records and etcd's keys and values.
#pragma once

#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "envelope.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "wire.hpp"

namespace skiff::etcd {

// The keys under the prefix. `newest` and `objects` are adjacent in etcd's order with nothing of
// skiff's between them, so that one watch sees those two and not the others.
class Keys {
 public:
  explicit Keys(const std::string& prefix)
      : format(prefix + "/format"),
        cluster(prefix + "/cluster"),
        compaction(prefix + "/compaction"),
        instance(prefix + "/instance"),
        leader(prefix + "/leader"),
        servers(prefix + "/servers/"),
        newest(prefix + "/newest"),
        objects_(prefix + "/objects") {}

  std::string object(std::string_view key) const { return objects_ + std::string(key); }
  bool is_object(std::string_view etcd_key) const { return etcd_key.starts_with(objects_); }
  // Whether skiff writes this key.
  bool is_own(std::string_view etcd_key) const;
  std::string_view store_key(std::string_view etcd_key) const {
    return etcd_key.substr(objects_.size());
  }
  // Ranges of etcd keys: that of the objects in `range`, and the one to watch.
  store::Range objects(const store::Range& range) const;
  store::Range watched() const { return {newest, objects({}).end}; }

  const std::string format;      // "1"
  const std::string cluster;     // EtcdOptions::cluster
  const std::string compaction;  // the revision up to which a server has compacted etcd
  const std::string instance;    // random; detects a wiped and repopulated etcd
  const std::string leader;      // the current leader
  const std::string servers;     // prefix of the candidates' keys
  const std::string newest;      // written by every transaction; holds the tombstone of an erase

 private:
  std::string objects_;
};

class Codec {
 public:
  Codec(std::string prefix, std::shared_ptr<const store::Encryptor> encryptor)
      : keys(prefix), encryptor_(std::move(encryptor)) {}

  // Returns an Op's envelope, encrypted if configured. The caller sets the write ID, time and
  // revisions.
  Envelope envelope(const store::Op& op) const;
  // The record of an object's key. Errors name the key.
  Result<store::Record> record(const KeyValue& kv);
  // Decodes the tombstone at `newest`.
  Result<store::Record> tombstone_record(const KeyValue& newest);
  // Returns an envelope's decrypted value.
  Result<std::string> decrypt(std::string_view key, const Envelope& envelope) const;

  // Encrypts with the data keys among `records` from now on, which must be the newest ones.
  Result<void> use_data_keys(const std::vector<store::Record>& records);
  // The revision of those keys, or 0.
  Revision data_keys_revision() const noexcept { return data_keys_revision_; }

  const Keys keys;

 private:
  Result<store::Record> make(std::string key, Envelope envelope, Revision created,
                             Revision modified);
  store::Author author(const std::string& name);

  std::shared_ptr<const store::Encryptor> encryptor_;
  Revision data_keys_revision_ = 0;
  std::unordered_map<std::string, store::Author> authors_;
};

// Converts watch events to records. Each revision is one transaction, which writes `newest` and
// objects, and may span several responses.
class RecordAssembler {
 public:
  explicit RecordAssembler(Codec& codec) : codec_(codec) {}
  struct Assembled {
    std::vector<store::Record> records;
    Revision foreign_revision =
        0;  // revision of a foreign write to objects; later events are omitted
  };
  // All whole revisions up to the end of `response`.
  Result<Assembled> feed(const WatchResponse& response);

 private:
  Result<void> finish(Assembled& out);

  Codec& codec_;
  Revision revision_ = 0;            // of the transaction being assembled
  Revision finished_ = 0;            // everything up to here was delivered
  std::vector<WatchEvent> changes_;  // its events of objects
  bool has_newest_ = false;
  KeyValue newest_;
};

}  // namespace skiff::etcd
