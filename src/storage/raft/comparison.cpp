#include "comparison.hpp"

#include <algorithm>

#include "skiff/storage/store/checksum.hpp"

namespace skiff::raft {
namespace {

std::optional<Digest> majority_digest(const Comparison& comparison, const std::set<Id>& voters) {
  std::vector<Digest> digests;
  std::size_t counted = voters.size();
  for (const auto& [id, report] : comparison.reports) {
    if (!voters.contains(id)) continue;
    if (report.digest) {
      digests.push_back(*report.digest);
    } else {
      --counted;
    }
  }
  for (const Digest& digest : digests) {
    if (2 * static_cast<std::size_t>(std::ranges::count(digests, digest)) > counted) return digest;
  }
  return std::nullopt;
}

std::optional<Digest> verified_digest(const Comparison& comparison, Id leader) {
  std::optional<Digest> found;
  for (const auto& [id, report] : comparison.reports) {
    if (report.verified && (!found || id == leader)) found = report.digest;
  }
  return found;
}

}  // namespace

Integrity evaluate_integrity(const Comparison& comparison, Id member, Id leader,
                             const std::set<Id>& voters) {
  const std::optional<Digest>& own = comparison.reports.at(member).digest;
  if (!own) return Integrity::damaged;
  if (const auto majority = majority_digest(comparison, voters)) {
    return own == majority ? Integrity::verified : Integrity::damaged;
  }
  if (const auto verified = verified_digest(comparison, leader)) {
    return own == verified ? Integrity::verified : Integrity::disputed;
  }
  for (const auto& [id, report] : comparison.reports) {
    if (voters.contains(id) && report.digest && report.digest != own) return Integrity::disputed;
  }
  return comparison.complete && voters.contains(member) ? Integrity::verified
                                                        : Integrity::unverified;
}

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
