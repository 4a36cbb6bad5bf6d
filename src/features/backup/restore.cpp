#include "restore.hpp"

#include <termios.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>

#include "encrypted_snapshot.hpp"
#include "lost_objects.hpp"
#include "restored_data.hpp"
#include "rotated_ca.hpp"
#include "s3_streams.hpp"
#include "s3_upload.hpp"
#include "skiff/features/backup/staging_directory.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/pki/renewal.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/cluster_settings.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/data_dir_lock.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/cluster_pki.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "skiff/program/membership/membership.hpp"
#include "skiff/program/membership/only_member.hpp"
#include "skiff/storage/store/history_fork.hpp"
#include "snapshot.hpp"
#include "snapshot_options.hpp"

namespace skiff::backup {
namespace {

namespace fs = std::filesystem;
using store::Revision;
using store::SnapshotInfo;

constexpr Revision kUnknownRevision = -1;  // older than any snapshot

// A snapshot whose checksums were verified.
struct VerifiedSnapshot {
  SnapshotInfo info;
  std::string snapshot;  // the file with its records
  std::string pki;       // cluster keys from the snapshot; "" if it has none
  api::Value settings;
  std::optional<SnapshotContents> contents;
};

// Returns the existing database's last revision, or kUnknownRevision if that is unknown. Fails if a
// server is using the database.
Task<Result<Revision>> last_revision(Env env, RestoreRequest r) {
  const std::string path = r.data_dir + "/state.db";
  std::error_code ec;
  // An empty file would open as a new database, whose revision is unrelated to the lost one.
  if (fs::file_size(path, ec) == 0 || ec) co_return kUnknownRevision;
  store::SqliteOptions sqlite;
  sqlite.path = path;
  const auto encryption = membership::Encryption::open(env, r.encryption());
  if (encryption) sqlite.encryptor = (*encryption)->encryptor();
  auto log = store::open_sqlite_log(env, std::move(sqlite));
  if (!log) {
    if (log.error().code == Code::conflict || log.error().code == Code::unavailable) {
      co_return annotate(log.error(), "stop the server first");
    }
    print_out("failed to read the existing database ({}); keeping it as a backup\n",
              log.error().message);
    co_return kUnknownRevision;
  }
  const auto recovered = co_await (*log)->replay([](const store::Record&) {});
  SKIFF_CO_CHECK(co_await (*log)->close());
  co_return recovered ? recovered->revision : kUnknownRevision;
}

Result<void> check_same_cluster(const SnapshotInfo& info, const RestoreRequest& r) {
  SKIFF_TRY(const bool is_alone, membership::confirm_only_member(r.data_dir));
  if (cmdutil::path_exists(r.data_dir + "/server.json") && !is_alone) {
    return bad_request(
        r.data_dir +
        " belongs to a high-availability cluster; stop all servers, move raft, "
        "server.json and state.db* out of it, restore, and rejoin the other servers");
  }
  const auto own = membership::read_permanent_id(r.data_dir + "/pki");
  const bool other = own && !info.cluster.empty() && *own != info.cluster;
  // The file cluster-id may be what the restore is meant to repair.
  const auto ca_id = pki::authority_id(files::read_or_empty(r.data_dir + "/pki/ca.crt"));
  const bool same_ca = ca_id && *ca_id == info.cluster;
  if (other && !same_ca && !r.force) {
    return bad_request(r.path + " belongs to a different cluster than " + r.data_dir +
                       "; use --force to restore it anyway");
  }
  return {};
}

// Paths or URLs.
struct ChosenSnapshot {
  std::string path;
  std::string previous = "";  // "" if there is none, or the user has named a file
};

// The newest of `names`, which must all belong to one cluster. `where` is their folder.
Result<std::string> newest(std::vector<std::string> names, const std::string& where,
                           ChosenSnapshot* chosen) {
  std::erase_if(names, [](const std::string& name) { return !SnapshotName::parse(name); });
  std::sort(names.begin(), names.end());
  if (names.empty()) return Error{Code::not_found, "no snapshot found in " + where};
  const auto cluster = [](const std::string& name) {
    const std::string owner = SnapshotName::parse(name)->owner;
    return owner.substr(owner.rfind('-') + 1);
  };
  for (const std::string& name : names) {
    if (cluster(name) == cluster(names.back()) || cluster(name).empty()) continue;
    return bad_request(where + " contains snapshots of several clusters; specify one (" + name +
                       ", " + names.back() + ", ...)");
  }
  chosen->path = fs::path(where) / names.back();
  if (names.size() > 1) chosen->previous = fs::path(where) / names[names.size() - 2];
  return names.back();
}

Task<Result<std::string>> find_object(s3::Bucket* bucket, s3::ObjectUrl location,
                                      ChosenSnapshot* chosen) {
  if (names_file(location)) co_return location.key;
  const std::string prefix = folder_prefix(location);
  SKIFF_CO_TRY(const auto objects, co_await bucket->list(prefix));
  std::vector<std::string> names;
  for (const s3::Object& o : objects) {
    if (o.key.ends_with(kEncryptedSuffix)) names.push_back(o.key.substr(prefix.size()));
  }
  SKIFF_CO_TRY(const std::string name, newest(std::move(names), location.to_string(), chosen));
  co_return prefix + name;
}

// Reads a passphrase without echo. Ctrl-C is read as a character, because a signal would leave echo
// off and staged files on disk.
Result<Passphrase> prompt_passphrase() {
  termios before{};
  if (::tcgetattr(STDIN_FILENO, &before) != 0) {
    return bad_request("the snapshot is encrypted; set --passphrase-file FILE");
  }
  print_err("passphrase: ");
  termios no_echo = before;
  no_echo.c_lflag &= ~static_cast<tcflag_t>(ECHO | ICANON | ISIG);
  ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &no_echo);
  std::string out;
  char c = 0;
  while (::read(STDIN_FILENO, &c, 1) == 1 && c != '\n') {
    const auto is = [&](int which) { return static_cast<cc_t>(c) == before.c_cc[which]; };
    if (is(VINTR) || is(VKILL)) out.clear();
    if (is(VINTR) || is(VEOF)) break;
    if (is(VERASE) && !out.empty()) out.pop_back();
    if (!is(VKILL) && !is(VERASE)) out += c;
  }
  ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &before);
  print_err("\n");
  if (out.empty()) return bad_request("no passphrase was given");
  return Passphrase{std::move(out)};
}

Result<Passphrase> find_passphrase(const RestoreRequest& r) {
  return r.passphrase_file.empty() ? prompt_passphrase()
                                   : read_passphrase(r.passphrase_file, false);
}

Result<VerifiedSnapshot> verify_extracted(EncryptedSnapshot encrypted, const std::string& stage) {
  const std::string snapshot = stage + "/state.snapshot";
  SKIFF_TRY(SnapshotInfo info, store::check_snapshot(snapshot));
  return VerifiedSnapshot{std::move(info), snapshot, stage + "/pki", std::move(encrypted.settings),
                          std::move(encrypted.contents)};
}

Result<VerifiedSnapshot> read_local(const RestoreRequest& r, const std::string& stage,
                                    const ReadData& read_data, ChosenSnapshot* chosen) {
  std::string file = r.path;
  if (std::error_code ec; fs::is_directory(r.path, ec)) {
    SKIFF_TRY(const std::string name, newest(list_snapshots(r.path), r.path, chosen));
    file += "/" + name;
  }
  if (!is_encrypted(file)) {
    SKIFF_TRY(SnapshotInfo info, store::check_snapshot(file));
    SKIFF_CHECK(check_local_keys(r.data_dir));
    return VerifiedSnapshot{.info = std::move(info), .snapshot = file};
  }
  SKIFF_TRY(const Passphrase passphrase, find_passphrase(r));
  SKIFF_TRY(EncryptedSnapshot encrypted, decrypt_snapshot(file, passphrase, stage, read_data));
  return verify_extracted(std::move(encrypted), stage);
}

Task<Result<VerifiedSnapshot>> read_remote(Env env, RestoreRequest r, std::string stage,
                                           ReadData read_data, ChosenSnapshot* chosen) {
  SKIFF_CO_TRY(s3::ObjectUrl location, s3::ObjectUrl::parse(r.path));
  SKIFF_CO_CHECK(r.s3.complete(s3::process_environment()));
  s3::Bucket bucket(env, location.bucket, r.s3);
  SKIFF_CO_TRY(location.key, co_await find_object(&bucket, location, chosen));
  print_out("fetching {}\n", location.to_string());
  SKIFF_CO_TRY(const Passphrase passphrase, find_passphrase(r));
  EncryptedSnapshot encrypted;
  const auto decrypt = [&](const ByteSource& source) -> Result<void> {
    SKIFF_TRY(encrypted,
              decrypt_stream(source, location.to_string(), passphrase, stage, read_data));
    return {};
  };
  SKIFF_CO_CHECK(co_await download_stream(&bucket, location.key, decrypt));
  co_return verify_extracted(std::move(encrypted), stage);
}

// Extracts the state and the keys into `stage`, and the rest into `data`.
Task<Result<VerifiedSnapshot>> read_snapshot_at(Env env, RestoreRequest r, std::string stage,
                                                RestoredData* data, ChosenSnapshot* chosen) {
  const ReadData read_data = [&](const SnapshotInfo& info, ByteSource archive) -> Result<void> {
    SKIFF_CHECK(check_same_cluster(info, r));  // before the long part
    return r.keep_volumes ? Result<void>() : data->extract(std::move(archive));
  };
  Result<VerifiedSnapshot> read = Error();
  if (s3::ObjectUrl::has_scheme(r.path)) {
    read = co_await read_remote(env, r, stage, read_data, chosen);
  } else {
    read = read_local(r, stage, read_data, chosen);
  }
  if (read || read.error().code != Code::invalid || chosen->previous.empty()) co_return read;
  co_return invalid(read.error().message + "; the previous snapshot is " + chosen->previous);
}

// The data directory is about to get the name of the node that the volumes belong to.
Result<void> check_same_node(const SnapshotContents& contents, const RestoreRequest& r) {
  const std::string own = daemon::NodeRecord::read(r.data_dir).node_name;
  if (own.empty() || own == contents.node || r.force) return {};
  return bad_request(
      fmt::format("{} has the volumes of node {}, but {} belongs to node {}; use --keep-volumes to "
                  "restore only the objects, or --force to make it node {}",
                  r.path, contents.node, r.data_dir, own, contents.node));
}

struct Encryptors {
  store::EncryptorPtr for_snapshot, for_database;
};

Result<Encryptors> find_encryptors(Env env, const RestoreRequest& r,
                                   const VerifiedSnapshot& verified, const std::string& stage) {
  using membership::Encryption;
  const auto local = Encryption::open(env, r.encryption());
  const bool own_keys = !r.encryption_keys.empty() || !r.encryption_keys_command.empty();
  // A damaged file of generated keys is replaced by the one in the snapshot.
  if (!local && (own_keys || verified.pki.empty())) return local.error();
  if (verified.pki.empty()) return Encryptors{(*local)->encryptor(), (*local)->encryptor()};
  SKIFF_TRY(const auto staged, Encryption::open(env, {.data_dir = stage}));
  const pki::EncryptionKeys bundled = staged->root_keys();
  const pki::EncryptionKeys present = local ? (*local)->root_keys() : pki::EncryptionKeys();
  const auto decryptor =
      Encryption::decryptor(present.with(bundled), "the snapshot and on this machine");
  if (own_keys) {
    std::error_code ec;
    fs::remove(staged->origin(), ec);  // the keys are now stored elsewhere
    return Encryptors{decryptor, (*local)->encryptor()};
  }
  if (bundled.size() == 0) return missing_root_keys();
  // Later snapshots need this machine's later root keys, and a replaced key must not return.
  const bool is_newer = present.contains(bundled.ids().front());
  SKIFF_CHECK(staged->add_root_keys(is_newer ? present : present.with(bundled)));
  return Encryptors{decryptor, staged->encryptor()};
}

// Returns the cluster's non-default network flags.
std::string non_default_flags(const api::Value& settings) {
  const api::Value defaults = daemon::ClusterSettings().to_json();
  std::string out;
  for (const api::Member& m : settings.members()) {
    const std::string flag{std::string_view(m.name)};
    if (defaults[flag].as_string() == m.value.as_string()) continue;
    out += " --" + flag + " " + m.value.as_string();
  }
  return out;
}

Result<void> rename_database(Renames& renames, const std::string& from, const std::string& to) {
  // Move the database last, so that a retry still finds its auxiliary files.
  for (const char* part : {"-mark", "-shm", "-wal", ""}) {
    if (cmdutil::path_exists(from + part)) SKIFF_CHECK(renames.move(from + part, to + part));
  }
  return {};
}

Result<std::string> set_replaced_aside(Renames& renames, const std::string& path, WallTime now) {
  std::string backup = backup_name(path, now);
  SKIFF_CHECK(rename_database(renames, path, backup));
  return backup;
}

// Renames the existing files and moves the staged ones into place.
Result<std::string> install_files(Renames& renames, const VerifiedSnapshot& verified,
                                  const RestoreRequest& r, const std::string& staged_database,
                                  WallTime now) {
  const std::string pki = r.data_dir + "/pki";
  const std::string database = r.data_dir + "/state.db";
  std::string backups;
  if (!verified.pki.empty()) {
    SKIFF_TRY(const bool kept, keep_rotated_ca(pki, verified.pki));
    if (kept) {
      print_out(
          "keeping this machine's CA, which was rotated after the snapshot; to undo the rotation, "
          "move {} away and restore again\n",
          pki);
    }
    if (cmdutil::path_exists(pki)) {
      SKIFF_TRY(backups, set_replaced_aside(renames, pki, now));
    }
    SKIFF_CHECK(renames.move(verified.pki, pki));
  }
  // Auxiliary files of a lost database must not be applied to the restored one.
  const bool had_database = cmdutil::path_exists(database);
  SKIFF_TRY(const std::string old, set_replaced_aside(renames, database, now));
  if (had_database) {
    backups = old + (backups.empty() ? "" : " and " + backups);
  }
  // The only member of a Raft cluster begins a new log.
  if (membership::is_only_member(r.data_dir))
    SKIFF_CHECK(set_replaced_aside(renames, r.data_dir + "/raft", now));
  SKIFF_CHECK(rename_database(renames, staged_database, database));
  // Volumes and pods belong to the node's name, so it must not follow a new machine's hostname.
  SKIFF_CHECK(verified.contents && !r.keep_volumes
                  ? daemon::NodeRecord{.node_name = verified.contents->node}.write(r.data_dir)
                  : daemon::forget_datastore(r.data_dir));
  return backups;
}

// `replaced` are the paths of the previous volumes.
void print_restored(const RestoreRequest& r, const VerifiedSnapshot& verified,
                    const std::string& backups, const std::vector<std::string>& replaced) {
  print_out("restored {}: revision {}, {} keys{}\n", r.path, verified.info.revision,
            verified.info.keys, verified.pki.empty() ? "" : ", and the cluster's keys");
  std::string flags = non_default_flags(verified.settings);
  if (verified.contents && !r.keep_volumes) {
    verified.contents->print();
    if (!r.storage_dir.empty()) flags += " --default-local-storage-path " + r.storage_dir;
  }
  if (!backups.empty()) print_out("the previous data is kept as {}\n", backups);
  for (const std::string& path : replaced) print_out("a previous volume is kept as {}\n", path);
  print_out("start the server to use it{}{}\n", flags.empty() ? "" : ", with", flags);
}

// `absent` is from RestoredData::find_absent().
void warn_of_lacking_data(const VerifiedSnapshot& verified, const std::vector<std::string>& absent,
                          const std::string& previous) {
  for (const std::string& volume : absent)
    print_err("warning: the snapshot has no volumes, and this machine lacks volume {}\n", volume);
  const bool lacks_data =
      !absent.empty() || (verified.contents && !verified.contents->failures().empty());
  if (lacks_data && !previous.empty())
    print_err("warning: an earlier snapshot may have more; the previous one is {}\n", previous);
}

}  // namespace

Result<void> install_database(const std::string& staged, const std::string& data_dir) {
  Renames renames;
  SKIFF_CHECK(rename_database(renames, staged, data_dir + "/state.db"));
  renames.commit();
  return {};
}

std::string backup_name(const std::string& path, WallTime now) {
  std::string suffix = ".replaced-" + format_time(now);
  std::erase(suffix, ':');
  // An earlier restore may have run in the same second, or the clock may have been set back.
  while (cmdutil::path_exists(path + suffix)) suffix += '+';
  return path + suffix;
}

Result<std::string> move_to_backup(const std::string& database, WallTime now) {
  Renames renames;
  SKIFF_TRY(std::string backup, set_replaced_aside(renames, database, now));
  renames.commit();
  return backup;
}

bool names_file(const s3::ObjectUrl& location) { return location.key.ends_with(".age"); }

Task<Result<void>> restore_snapshot(Env env, RestoreRequest r) {
  if (r.path.empty())
    co_return bad_request("no snapshot specified; usage: skiff snapshot restore FILE");
  std::error_code ec;
  const bool is_new = fs::create_directories(r.data_dir, ec);
  if (ec) co_return errno_error(ec.value(), r.data_dir);
  SKIFF_CO_TRY(const UniqueFd lock, co_await daemon::lock_data_dir(env.clock, r.data_dir));
  const ScopeExit remove_if_empty([&] {
    if (is_new) ::rmdir(r.data_dir.c_str());
  });
  StagingDirectory stage(r.data_dir);
  SKIFF_CO_CHECK(stage.make());
  RestoredData data(r.data_dir, r.storage_dir.empty()
                                    ? cmdutil::normal_path(r.data_dir) + "/storage"
                                    : r.storage_dir);
  ChosenSnapshot chosen{r.path};
  SKIFF_CO_TRY(const VerifiedSnapshot verified,
               co_await read_snapshot_at(env, r, stage.path(), &data, &chosen));
  r.path = chosen.path;
  SKIFF_CO_CHECK(check_same_cluster(verified.info, r));
  const bool has_data = verified.contents && !r.keep_volumes;
  if (has_data) SKIFF_CO_CHECK(check_same_node(*verified.contents, r));
  SKIFF_CO_TRY(const Encryptors encryptors, find_encryptors(env, r, verified, stage.path()));
  SKIFF_CO_CHECK(verify_snapshot(verified.snapshot, encryptors.for_snapshot));
  SKIFF_CO_TRY(ClusterState loaded,
               read_snapshot(verified.snapshot, {.encryptor = encryptors.for_snapshot}));
  if (has_data) SKIFF_CO_CHECK(data.adopt(*verified.contents, loaded));
  std::vector<std::string> absent;
  if (!verified.contents && !r.keep_volumes)
    absent = data.find_absent(loaded, daemon::NodeRecord::read(r.data_dir).node_name);
  // Opening the database changes its files, so all checks come first.
  SKIFF_CO_TRY(const Revision last, co_await last_revision(env, r));
  const std::string staged_database = stage.path() + "/state.db";
  store::SqliteOptions sqlite;
  sqlite.path = staged_database;
  sqlite.encryptor = encryptors.for_database;
  // The cluster may have gone on without the existing database.
  loaded.revision =
      store::revision_after_fork(std::max(last, verified.info.revision), env.clock->wall());
  announce_restore(loaded);
  SKIFF_CO_CHECK(co_await build_database(env, sqlite, std::move(loaded.records), loaded.revision));
  Renames renames;
  SKIFF_CO_TRY(const std::vector<std::string> replaced, data.install(renames, env.clock->wall()));
  SKIFF_CO_TRY(const std::string backups,
               install_files(renames, verified, r, staged_database, env.clock->wall()));
  renames.commit();
  print_restored(r, verified, backups, replaced);
  warn_of_lacking_data(verified, absent, chosen.previous);
  co_return Result<void>();
}

}  // namespace skiff::backup
