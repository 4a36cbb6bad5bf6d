#include "raft_membership.hpp"
#include "skiff/api/record.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/membership/only_member.hpp"
#include "skiff/storage/raft/salvage.hpp"
#include "skiff/storage/store/format.hpp"

namespace skiff::membership {

std::string membership_path(const std::string& data_dir) { return data_dir + "/server.json"; }

raft::Id parse_id(const std::string& text) { return std::strtoull(text.c_str(), nullptr, 10); }

static void json_fields(api::JsonFields& f, RaftMemberState& m) {
  f("name", m.name);
  f("joins", m.joined_existing);
  f("joining", m.joining);
  f("removed", m.removed);
  f.omit_empty("onlyMember", m.only_member);
  f.omit_empty("onlyMemberAt", m.only_member_at);
  std::string id = fmt::to_string(m.id);  // it may not fit an int64
  f("id", id);
  if (f.reading()) m.id = parse_id(id);
}

Result<RaftMemberState> RaftMemberState::read(const std::string& data_dir) {
  const std::string path = membership_path(data_dir);
  SKIFF_TRY(const std::string text, files::read(path));
  auto m = api::parse_record<RaftMemberState>(text);
  if (!m || m->id == 0 || m->name.empty()) {
    return Error{Code::invalid, path + " is corrupt; restore it from a backup, or rejoin; " +
                                    store::kRejoinAdvice};
  }
  return m;
}

Result<void> RaftMemberState::write(const std::string& data_dir) const {
  return daemon::write_protected(membership_path(data_dir), api::record_json(*this) + "\n");
}

bool RaftMemberState::is_later_join(const store::Item& item) const {
  return item.key.starts_with(kServerRecords) && item.key.substr(kServerRecords.size()) != name &&
         item.modified > only_member_at;
}

bool is_only_member(const std::string& data_dir) {
  const Result<RaftMemberState> state = RaftMemberState::read(data_dir);
  return state && state->only_member;
}

Result<bool> confirm_only_member(const std::string& data_dir) {
  Result<RaftMemberState> state = RaftMemberState::read(data_dir);
  if (!state || !state->only_member) return false;
  // No server has run since a salvage or a restore.
  if (daemon::NodeRecord::read(data_dir).datastore.empty()) return true;
  raft::EntriesOptions entries;
  entries.directory = data_dir + "/raft";
  entries.existed = true;
  const store::KeepEncrypted keys_only;
  const auto found = raft::salvage_member(entries, data_dir + "/state.db", &keys_only, {});
  if (!found && found.error().code != Code::conflict) return found.error();
  const auto has_joined = [&](const store::Record& r) { return state->is_later_join(*r.item); };
  if (found && std::ranges::none_of(found->state, has_joined)) return true;
  state->only_member = false;
  SKIFF_CHECK(state->write(data_dir));
  return false;
}

}  // namespace skiff::membership
