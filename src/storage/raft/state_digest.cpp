#include "state_digest.hpp"

#include "skiff/storage/store/checksum.hpp"

namespace skiff::raft {

std::uint64_t hash_of(const store::Item& item) {
  std::uint64_t hash = store::checksum(item.key, static_cast<std::uint64_t>(item.modified));
  hash = store::checksum(item.value, hash + static_cast<std::uint64_t>(item.created));
  for (const auto& [name, value] : item.attributes) {
    hash = store::checksum(value, store::checksum(name, hash));
  }
  return hash;
}

void StateDigest::apply(const store::Record& record) {
  const auto known = hashes_.try_emplace(store::checksum(record.item->key), 0).first;
  sum_ -= known->second;
  if (record.erase) {
    hashes_.erase(known);
    return;
  }
  known->second = hash_of(*record.item);
  sum_ += known->second;
}

}  // namespace skiff::raft
