#include "skiff/program/daemon/protected_files.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <filesystem>

#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/pem.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/encryption.hpp"
#include "skiff/lib/pki/integrity.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/scrubber.hpp"

namespace skiff::daemon {

struct ProtectedFile {
  enum class Format : std::uint8_t { pem, root_keys, digest, json, lines, kubeconfig };
  enum class IfMissing : std::uint8_t {
    restore,
    renew,   // a start makes a new one, which is what somebody who removes the file wants
    accept,  // removing it is how a setting or a trust is ended
  };

  std::string_view name;  // in the data directory
  Format format;
  IfMissing if_missing;
  // Names, separated by spaces. If all of them are gone too, the file was removed on purpose, as
  // the manual says for rejoining a server or replacing a node.
  std::string_view belongs_with = "";
};

namespace {

using enum ProtectedFile::Format;
using enum ProtectedFile::IfMissing;

constexpr std::string_view kRootKeysFile = "pki/encryption.keys";
constexpr std::string_view kClusterState = "state.db raft pki/ca.crt";

// docs/reference/data-directory.md describes these.
constexpr ProtectedFile kProtectedFiles[] = {
    {"pki/ca.crt", pem, restore, "state.db raft pki/ca.key pki/node.crt"},
    {"pki/ca.key", pem, restore, kClusterState},
    {"pki/service-account.key", pem, restore, kClusterState},
    {"pki/cluster-id", digest, restore, kClusterState},
    {kRootKeysFile, root_keys, restore, kClusterState},
    {"pki/ca-trust.crt", pem, accept},
    {"pki/ca-cross.crt", pem, accept},
    {"pki/service-account-trust.pem", pem, accept},
    {"pki/node.crt", pem, restore, "kubeconfig"},
    {"pki/node.key", pem, restore, "pki/node.crt"},
    {"pki/node-former.crt", pem, accept},
    {"pki/admin.crt", pem, renew, "pki/admin.key"},
    {"pki/admin.key", pem, renew, "pki/admin.crt"},
    {"pki/front-proxy-ca.crt", pem, renew, "pki/front-proxy-ca.key"},
    {"pki/front-proxy-ca.key", pem, renew, "pki/front-proxy-ca.crt"},
    {"pki/front-proxy-client.crt", pem, renew, "pki/front-proxy-client.key"},
    {"pki/front-proxy-client.key", pem, renew, "pki/front-proxy-client.crt"},
    {"pki/kubelet.crt", pem, renew, "pki/kubelet.key"},
    {"pki/kubelet.key", pem, renew, "pki/kubelet.crt"},
    {"pki/node-api-user.crt", pem, renew, "pki/node-api-user.key"},
    {"pki/node-api-user.key", pem, renew, "pki/node-api-user.crt"},
    {"pki/peer.crt", pem, renew, "pki/peer.key"},
    {"pki/peer.key", pem, renew, "pki/peer.crt"},
    {"pki/server.crt", pem, renew, "pki/server.key"},
    {"pki/server.key", pem, renew, "pki/server.crt"},
    {"server.json", json, restore, "raft"},
    {"node.json", json, restore, "state.db raft pki/ca.crt pki/kubelet.crt"},
    {"agent.json", json, restore, "pki/node.crt pki/kubelet.crt"},
    {"owner.json", json, restore, "node.json"},
    {"kubeconfig", kubeconfig, renew, "pki/admin.crt pki/node.crt"},
    {"servers", lines, renew, "pki/node.crt"},
    {"pod-range", lines, restore, "kubelet"},
    {"ipv6-only", lines, restore, kClusterState},
    {"cri-socket", lines, accept},
    {"runtime/cri-image-access.json", json, restore, "cri-socket"},
};

constexpr Duration kFullCheckInterval = 1h;
// Somebody who is replacing a file may have truncated or removed it a moment ago.
constexpr Duration kTimeForWriters = 3s;

std::string copy_path(const std::string& data_dir, const ProtectedFile& file) {
  const bool is_secret = file.name.starts_with("pki/") || file.format == kubeconfig;
  return fmt::format("{}/{}/{}", data_dir, is_secret ? "pki/.copies" : "copies",
                     file.name.substr(file.name.rfind('/') + 1));
}

std::string encode_copy(std::string_view text) {
  return fmt::format("{:016x}\n{}", fnv1a_64(text), text);
}

// Fails with invalid if the copy is damaged.
Result<std::string> read_copy(const std::string& path) {
  SKIFF_TRY(const std::string encoded, files::read_uncached(path));
  std::string text = encoded.substr(encoded.find('\n') + 1);
  if (encoded != encode_copy(text)) return invalid(path + " is damaged");
  return text;
}

// No copy is better than an outdated one.
Result<void> write_copy(const std::string& path, std::string_view text) {
  const Result<void> written = files::write_private(path, encode_copy(text));
  if (!written) ::unlink(path.c_str());
  return written;
}

// Only the form: a key that skiff cannot use is for the start to refuse, and not to be replaced.
bool is_well_formed(const ProtectedFile& file, std::string_view text) {
  // Erased flash memory reads as 0xff, which UTF-8 does not use.
  const auto is_binary = [](unsigned char c) {
    return c == 0xff || (c < ' ' && std::isspace(c) == 0);
  };
  if (std::ranges::any_of(text, is_binary)) return false;
  switch (file.format) {
    case pem: {
      const std::size_t begin = text.rfind("-----BEGIN "), end = text.rfind("-----END ");
      if (begin == text.npos) return file.if_missing == accept && trim(text).empty();
      return end != text.npos && end > begin && text.find("-----", end + 5) != text.npos;
    }
    case root_keys:
      return pki::EncryptionKeys::parse(text).has_value();
    case digest:
      return trim(text).size() == 64 &&
             trim(text).find_first_not_of("0123456789abcdef") == text.npos;
    case json:
      return api::parse_json(text).has_value();
    case lines:
      return !text.empty() && std::ranges::all_of(text, [](unsigned char c) { return c < 0x7f; });
    case kubeconfig:
      return text.find("clusters") != text.npos && api::is_utf8(text);
  }
  return false;
}

// For the formats whose form does not show it. A file without its last line break is complete.
bool is_truncated(const ProtectedFile& file, std::string_view text, std::string_view good) {
  return (file.format == lines || file.format == kubeconfig) && good.starts_with(text) &&
         !text.ends_with('\n') && text.size() < good.size() && good[text.size()] != '\n';
}

bool has_intact_blocks(const ProtectedFile& file, std::string_view text, std::string_view good) {
  if (decode_pem(text).size() < decode_pem(good).size()) return false;
  if (!file.name.ends_with(".crt")) return pki::PublicKey::all_from_pem(text).has_value();
  const auto all = pki::Certificate::all_from_pem(text);
  // A cross-signed certificate can look self-signed.
  return all && (file.name == "pki/ca-cross.crt" || std::ranges::all_of(*all, [](const auto& one) {
                   return pki::check_undamaged(one).has_value();
                 }));
}

// Whether somebody may have written the file after its copy. Copying a directory can reorder the
// times, so this never decides alone.
bool may_be_edited(const std::string& data_dir, const ProtectedFile& file) {
  std::error_code no_file, no_copy;
  const auto written =
      std::filesystem::last_write_time(fmt::format("{}/{}", data_dir, file.name), no_file);
  const auto copied = std::filesystem::last_write_time(copy_path(data_dir, file), no_copy);
  return no_file || no_copy || written >= copied;
}

// Whether `text` is `good` with some bytes overwritten, rather than another version.
bool is_overwritten(const std::string& data_dir, const ProtectedFile& file, std::string_view text,
                    std::string_view good) {
  constexpr int kMaxBytes = 32;  // two keys or signatures differ in more than forty characters
  if (text.size() != good.size()) return false;
  int bits = 0, bytes = 0;
  for (std::size_t i = 0; i < text.size(); ++i) {
    bits += std::popcount(static_cast<unsigned char>(text[i] ^ good[i]));
    bytes += text[i] != good[i] ? 1 : 0;
  }
  if (file.format == pem) return bytes <= kMaxBytes || !has_intact_blocks(file, text, good);
  if (file.format == root_keys || file.format == digest) return bytes <= kMaxBytes;
  // A user, or release 0.1.0 after a rollback, may change a digit of an address by one bit.
  const auto [now, before] = std::ranges::mismatch(text, good);
  if (bits == 1 && !(is_digit(*now) && is_digit(*before))) return true;
  return bytes <= kMaxBytes && !may_be_edited(data_dir, file);
}

bool is_expected(const std::string& data_dir, const ProtectedFile& file, std::string_view good) {
  std::string_view others = file.belongs_with;
  // Without it and the database, a directory starts a new cluster with the keys that it has.
  if (file.name == "node.json" && good.find(R"("datastore":"")") == good.npos)
    others = "state.db raft";
  // Removing the whole directory resets an agent's identity.
  if (file.name == "pki/node.crt" && !cmdutil::path_exists(data_dir + "/pki")) return false;
  return std::ranges::any_of(split_nonempty(others, " "), [&](std::string_view name) {
    return cmdutil::path_exists(fmt::format("{}/{}", data_dir, name));
  });
}

// What is wrong with the file, or "". `found` is its content, or a loss.
std::string_view damage_of(const std::string& data_dir, const ProtectedFile& file,
                           const Result<std::string>& found, std::string_view good) {
  if (!found && found.error().code != Code::not_found) return "could not be read";
  if (!found) return is_expected(data_dir, file, good) ? "was missing" : "";
  if (*found == good) return "";
  if (is_truncated(file, *found, good) || !is_well_formed(file, *found))
    return found->empty() ? "was empty" : "was malformed";
  return is_overwritten(data_dir, file, *found, good) ? "had changed bits" : "";
}

struct FileInDirectory {
  std::string data_dir;
  const ProtectedFile& file;
};

std::optional<FileInDirectory> find_protected(const std::string& path) {
  for (const ProtectedFile& file : kProtectedFiles) {
    if (path.ends_with(fmt::format("/{}", file.name)))
      return FileInDirectory{path.substr(0, path.size() - file.name.size() - 1), file};
  }
  return std::nullopt;
}

}  // namespace

Result<void> write_protected(const std::string& path, std::string_view text) {
  SKIFF_CHECK(files::write_private(path, text));
  const auto listed = find_protected(path);
  if (!listed) return {};
  const std::string copy = copy_path(listed->data_dir, listed->file);
  if (!cmdutil::path_exists(copy.substr(0, copy.rfind('/')))) return {};
  if (const Result<std::string> old = read_copy(copy); old && *old == text) return {};
  if (const Result<void> copied = write_copy(copy, text); !copied)
    log::warn("scrubber", "failed to copy a file", {{"error", copied.error()}});
  return {};
}

Result<std::string> read_protected(const std::string& path) {
  Result<std::string> found = files::read(path);
  const auto listed = find_protected(path);
  if (!listed || (!found && !files::is_lost(found.error()))) return found;
  Result<std::string> copy = read_copy(copy_path(listed->data_dir, listed->file));
  return copy && !damage_of(listed->data_dir, listed->file, found, *copy).empty() ? copy : found;
}

ProtectedFiles::ProtectedFiles(Env env, std::string data_dir, bool own_root_keys)
    : env_(env), data_dir_(std::move(data_dir)), own_root_keys_(own_root_keys) {}

bool ProtectedFiles::is_in_use(const ProtectedFile& file) const {
  if (own_root_keys_ && file.name == kRootKeysFile) return false;
  // A copy would create `pki` again, and an agent would then restore the identity that was reset.
  if (file.format == kubeconfig && !cmdutil::path_exists(data_dir_ + "/pki")) return false;
  // A pipe or a link is the user's own arrangement, whose content must not be copied to this disk.
  struct stat status {};
  return ::lstat(fmt::format("{}/{}", data_dir_, file.name).c_str(), &status) != 0 ||
         S_ISREG(status.st_mode);
}

std::string ProtectedFiles::stamp_of(const ProtectedFile& file) const {
  std::string out;
  for (const auto& path :
       {fmt::format("{}/{}", data_dir_, file.name), copy_path(data_dir_, file)}) {
    struct stat status {};
    out += ::lstat(path.c_str(), &status) != 0
               ? "-"
               : fmt::format("{:x}.{:x}.{:x}.{:x} ", status.st_ino, status.st_size,
                             status.st_mtim.tv_sec, status.st_mtim.tv_nsec);
  }
  return out;
}

void ProtectedFiles::forget(const ProtectedFile& file) {
  const std::string copy = copy_path(data_dir_, file);
  if (cmdutil::path_exists(copy)) ::unlink(copy.c_str());
  known_[file.name].text.reset();
}

Result<void> ProtectedFiles::restore(const ProtectedFile& file, std::string_view damage,
                                     const std::string& text, std::string_view source) {
  const std::string name(file.name), path = data_dir_ + "/" + name;
  const std::string kept = keep_damaged_file(data_dir_, path, name);
  // Its owner may have written it since it was read.
  if (stamp_of(file) != known_[file.name].stamp) return {};
  const bool is_public = name.ends_with(".crt") || file.format == digest;
  SKIFF_CHECK(is_public ? files::write_public(path, text) : files::write_private(path, text));
  report_repair(data_dir_, name,
                fmt::format("{} {}; skiff restored it from {}{}", name, damage, source, kept));
  return {};
}

Result<bool> ProtectedFiles::examine(const ProtectedFile& file, bool repair) {
  Known& known = known_[file.name];
  known.stamp = stamp_of(file);
  const std::string name(file.name), path = data_dir_ + "/" + name;
  const std::string second = copy_path(data_dir_, file);
  if (!is_in_use(file)) {
    if (moment_ != Moment::start) forget(file);  // what takes its place has proved usable
    return false;
  }
  const Result<std::string> found = files::read_uncached(path);
  const Result<std::string> copy = read_copy(second);
  if (!found && !files::is_lost(found.error())) return found.error();
  if (!copy && copy.error().code != Code::invalid && !files::is_lost(copy.error()))
    return copy.error();
  if (copy) known.text = *copy;
  const std::string_view damage = known.text ? damage_of(data_dir_, file, found, *known.text) : "";
  const bool is_renewed = !found && found.error().code == Code::not_found &&
                          file.if_missing == renew && moment_ != Moment::running;
  if (!damage.empty() && !is_renewed) {
    if (repair) SKIFF_CHECK(restore(file, damage, *known.text, copy ? "its copy" : "memory"));
    return !repair;
  }
  if (!found) {
    if (!damage.empty() && moment_ == Moment::stop) return false;  // the start reports it
    if (!damage.empty()) report_repair(data_dir_, name, name + " was missing; skiff renews it");
    forget(file);
    return false;
  }
  if (!copy && copy.error().code != Code::not_found) {
    if (!repair) return true;
    const std::string kept = keep_damaged_file(data_dir_, second, name + "-copy");
    if (::unlink(second.c_str()) != 0) return errno_error(errno, "failed to remove " + second);
    report_repair(data_dir_, name,
                  "the copy of " + name + " was damaged; skiff replaces it" + kept);
  }
  // At a start, the file has yet to prove usable.
  if (moment_ != Moment::start && (!copy || *copy != *found)) {
    if (copy) log::info("scrubber", "a file has changed; replacing its copy", {{"file", name}});
    known.text = *found;
    SKIFF_CHECK(write_copy(second, *found));
    // Its owner may have written both meanwhile.
    if (const auto now = files::read(path); !now || *now != *found) forget(file);
  }
  return false;
}

void ProtectedFiles::repair_at_start() {
  for (const ProtectedFile& file : kProtectedFiles) {
    if (const Result<bool> done = examine(file, true); !done)
      log::error("scrubber", "failed to check or repair a file", {{"error", done.error()}});
  }
  known_.clear();
  moment_ = Moment::running;
}

void ProtectedFiles::copy_irreplaceable() {
  for (const ProtectedFile& file : kProtectedFiles) {
    if (file.if_missing == renew && !cmdutil::path_exists(copy_path(data_dir_, file))) {
      const auto text = is_in_use(file) ? files::read(fmt::format("{}/{}", data_dir_, file.name))
                                        : Error{Code::not_found, "not in use"};
      if (text) known_[file.name].text = *text;
      continue;
    }
    if (const Result<bool> done = examine(file, false); !done)
      log::warn("scrubber", "failed to copy a file", {{"error", done.error()}});
  }
}

Result<void> ProtectedFiles::check_all(bool changed_only) {
  Result<void> outcome;
  for (const ProtectedFile& file : kProtectedFiles) {
    Known& known = known_[file.name];
    if (changed_only && known.stamp == stamp_of(file)) continue;
    const Result<bool> damaged = examine(file, false);
    known.damaged = damaged && *damaged;
    if (damaged) continue;
    known.stamp.clear();
    if (outcome) outcome = damaged.error();
  }
  return outcome;
}

Result<void> ProtectedFiles::repair_all() {
  Result<void> outcome;
  for (const ProtectedFile& file : kProtectedFiles) {
    Known& known = known_[file.name];
    if (!known.damaged) continue;
    // A file that is still changing is left to the next check.
    const Result<bool> done = known.stamp == stamp_of(file) ? examine(file, true) : false;
    known.damaged = !done;
    if (!done && outcome) outcome = done.error();
  }
  return outcome;
}

Task<Result<void>> ProtectedFiles::check(Moment moment) {
  moment_ = moment;
  const bool is_full = moment == Moment::stop || env_.clock->now() >= next_full_check_;
  if (is_full) next_full_check_ = env_.clock->now() + kFullCheckInterval;
  const Result<void> checked = co_await env_.blocking->run([&] { return check_all(!is_full); });
  damaged_ = std::ranges::any_of(known_, [](const auto& entry) { return entry.second.damaged; });
  co_return checked;
}

Task<Result<std::string>> ProtectedFiles::repair() {
  if (moment_ == Moment::running) co_await env_.clock->sleep_for(kTimeForWriters);
  const Result<void> repaired = co_await env_.blocking->run([this] { return repair_all(); });
  damaged_ = !repaired;
  if (!repaired) co_return repaired.error();
  co_return std::string();
}

ScrubbedFile ProtectedFiles::row() {
  return {.name = "identity",
          .check =
              [this](CheckScope scope) {
                return check(scope == CheckScope::all ? Moment::running : Moment::stop);
              },
          .is_damaged = [this] { return damaged_; },
          .repair = [this] { return repair(); },
          .checked_at_stop = true,
          .interval = Duration::zero()};
}

}  // namespace skiff::daemon
