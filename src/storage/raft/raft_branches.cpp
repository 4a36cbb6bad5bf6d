// Notices that the majority has lost entries that this server has applied, as when the disks of two
// servers of three were put back from copies. See "Lost branches" in docs/internals/raft.md.
#include <map>

#include "raft_log.hpp"

namespace skiff::raft {
namespace {

bool shows_own_commit(const CoreMessage& append) {
  const skiff_message& m = append.fields;
  if (m.log_term == m.term && m.index <= m.commit) return true;
  const auto own = std::ranges::find(append.entries, m.term, &Entry::term);
  return own != append.entries.end() &&
         m.index + 1 + static_cast<Index>(own - append.entries.begin()) <= m.commit;
}

}  // namespace

// Returns false if the core must not see the message. A leader that conflicts may be the one server
// that is ahead, so it gets no acknowledgement, and prevails only if a majority follows it anyway.
bool RaftLogImpl::admit_append(const CoreMessage& append) {
  const skiff_message& m = append.fields;
  if (!options_.on_overruled || m.term < std::max(core_.term(), evidence_.term)) return true;
  if (m.term != evidence_.term) evidence_ = {.term = m.term, .first_commit = m.commit};
  evidence_.has_majority |= m.commit > evidence_.first_commit || shows_own_commit(append);
  if (evidence_.conflicts || conflicts_with_applied(append)) note_conflict(m.term);
  return !evidence_.conflicts;
}

// Both branches may have had a leader in the same term, so the contents count too.
bool RaftLogImpl::conflicts_with_applied(const CoreMessage& append) const {
  if (transfers_.installing()) return false;
  const Term applied_term = position_of(applied_).term;
  const auto has_other_term = [&](Index index, Term term) {
    if (index > applied_ || term == 0) return false;
    const Term own = position_of(index).term;
    return own != 0 ? own != term : applied_term != 0 && term > applied_term;
  };
  Index index = append.fields.index;
  if (has_other_term(index, append.fields.log_term)) return true;
  for (const Entry& entry : append.entries) {
    if (++index > applied_) break;
    if (has_other_term(index, entry.term)) return true;
    if (entries_.has(index) && *entries_.at(index).data != *entry.data) return true;
  }
  return false;
}

void RaftLogImpl::note_conflict(Term term) {
  if (term != evidence_.term) return;
  evidence_.conflicts = true;
  if (evidence_.has_majority) give_up_log();
}

// Whether the snapshot lacks a write of the committed entries that it should contain.
bool RaftLogImpl::contradicts_entries(const IncomingSnapshot& snapshot) const {
  if (!options_.on_overruled) return false;
  const store::KeepEncrypted keys_only;
  const Index last = std::min(snapshot.metadata().index, std::max(applied_, core_.committed()));
  std::map<std::string, store::Revision> written;
  store::Revision newest = 0;
  for (Index i = entries_.first(); i <= last && entries_.has(i); ++i) {
    if (entries_.at(i).kind != Entry::Kind::records) continue;
    const auto records = decode_records(*entries_.at(i).data, &keys_only);
    if (!records) return false;
    for (const store::Record& record : *records) {
      newest = std::max(newest, record.item->modified);
      written[record.item->key] = record.item->modified;
      if (record.erase || record.is_volatile) written.erase(record.item->key);
    }
  }
  if (newest > snapshot.at().revision) return true;
  if (written.empty()) return false;
  bool has_older = false;
  const Result<void> read = snapshot.read(&keys_only, [&](const store::Record& record) {
    const auto own = written.extract(record.item->key);
    has_older |= own && record.item->modified < own.mapped();
  });
  // Otherwise a later entry may have deleted a key.
  const bool has_all_entries =
      last == snapshot.metadata().index && newest == snapshot.at().revision;
  return read && (has_older || (has_all_entries && !written.empty()));
}

// The core can drop no committed entry, and the next start would apply these again.
void RaftLogImpl::give_up_log() {
  if (std::exchange(overruled_, true)) return;
  set_integrity(Integrity::disputed,
                "the other servers have gone back in time, and lack writes that this server has");
  options_.on_overruled(Overruled::log);
  status_signal_.notify_all();
}

}  // namespace skiff::raft
