// skiff snapshot save|restore|salvage|ls.
#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <boost/asio/signal_set.hpp>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <map>

#include "commands.hpp"
#include "encrypted_snapshot.hpp"
#include "recovery.hpp"
#include "restore.hpp"
#include "s3/sign.hpp"
#include "s3_streams.hpp"
#include "s3_upload.hpp"
#include "skiff/api/text_file.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/cluster_status.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/data_dir_lock.hpp"
#include "skiff/program/daemon/process.hpp"
#include "skiff/program/joining/token.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/cluster_pki.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "skiff/storage/raft/raft.hpp"
#include "snapshot.hpp"
#include "snapshot_options.hpp"

namespace skiff::backup {
namespace {

namespace fs = std::filesystem;
using store::SnapshotInfo;

constexpr const char* kSnapshotUsage =
    "usage: skiff snapshot save [FILE]     back up the state of a running or stopped cluster\n"
    "       skiff snapshot restore FILE    restore a data directory; stop the server first\n"
    "       skiff snapshot salvage [DIR]   rebuild a damaged database, and list what is lost\n"
    "       skiff snapshot ls [DIR]        list and verify the snapshots in a directory\n\n"
    "With --passphrase-file, save includes the cluster's keys and encrypts the snapshot, so that "
    "it\n"
    "can be restored on a new machine. With --volumes too, it includes the data of applications.\n"
    "FILE may be a directory, and FILE and DIR may be s3://BUCKET/FOLDER.\n";

// `data_dir` is that of the selected cluster, or empty if it is remote.
struct SnapshotArguments : RestoreRequest {
  std::string verb;
  bool volumes = false;
  cmdutil::ClusterSelector cluster;
  cmdutil::OutputFlag output;
  cmdutil::ManagedClusterPtr managed;  // may be null
};

void print_saved(const SnapshotInfo& info, const std::string& path) {
  print_out("{}: revision {}, {} keys, {} bytes\n", path, info.revision, info.keys, info.bytes);
}

// Sets `started` once the server sends the snapshot.
Task<Result<SnapshotInfo>> save_online(Env env, SnapshotArguments arguments, bool* started) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_client(env, arguments.cluster));
  // The timeout is for the first byte: the server writes its file first.
  http::ClientRequest request{.url = "/skiff/v1/snapshot", .timeout = 10min};
  SKIFF_CO_TRY(const auto stream, co_await client->stream(std::move(request)));
  if (stream->status() != 200) {
    SKIFF_CO_TRY(const std::string text, co_await stream->read_all(1U << 20U));
    const Error error = client::error_from_response(stream->status(), text);
    if (error.code != Code::unavailable) co_return error;
    // For the caller, unavailable means that the server is stopped.
    co_return Error{Code::conflict,
                    error.message + "; use another server, or stop this one to save its own copy"};
  }
  *started = true;
  files::AtomicFile file(arguments.path);
  SKIFF_CO_CHECK(file.open());
  for (;;) {
    SKIFF_CO_TRY(const std::string chunk, co_await stream->read());
    if (chunk.empty()) break;
    SKIFF_CO_CHECK(file.write(chunk));
  }
  SKIFF_CO_CHECK(file.sync());
  SKIFF_CO_TRY(SnapshotInfo info, store::check_snapshot(file.temporary_path()));
  SKIFF_CO_CHECK(file.commit());
  info.path = arguments.path;
  co_return info;
}

// After a crash, a Raft member's latest writes are only in its log.
Result<void> apply_raft_log(ClusterState& state, const std::string& data_dir,
                            const store::Encryptor* encryptor) {
  SKIFF_TRY(const auto records,
            raft::read_unapplied_records(data_dir + "/raft", state.revision, encryptor));
  print_err("warning: this server is stopped; other servers may have newer writes\n");
  std::map<std::string, store::Record> latest;
  for (const store::Record& record : records) {
    latest.insert_or_assign(record.item->key, record);
    state.revision = record.item->modified;
  }
  std::erase_if(state.records,
                [&](const store::Record& r) { return latest.contains(r.item->key); });
  for (const auto& [key, record] : latest) {
    if (!record.erase) state.records.push_back(record);
  }
  return {};
}

// Saves a snapshot from the database of a stopped server.
Task<Result<SnapshotInfo>> save_offline(Env env, SnapshotArguments arguments) {
  SKIFF_CO_TRY(const UniqueFd lock, co_await daemon::lock_data_dir(env.clock, arguments.data_dir));
  SKIFF_CO_TRY(const auto encryption, membership::Encryption::open(env, arguments.encryption()));
  const store::EncryptorPtr encryptor = encryption->encryptor();
  const std::string entries = arguments.data_dir + "/raft";
  const bool uses_raft =
      cmdutil::path_exists(arguments.data_dir + "/server.json") && cmdutil::path_exists(entries);
  if (uses_raft) SKIFF_CO_CHECK(raft::read_data_keys(entries, encryptor.get()));
  store::SqliteOptions sqlite;
  sqlite.path = arguments.data_dir + "/state.db";
  sqlite.encryptor = encryptor;
  SKIFF_CO_TRY(ClusterState state, co_await read_database(env, std::move(sqlite)));
  if (uses_raft) SKIFF_CO_CHECK(apply_raft_log(state, arguments.data_dir, encryptor.get()));
  store::SnapshotOptions save_options{.encryptor = encryptor};
  if (const auto cluster = membership::read_permanent_id(arguments.data_dir + "/pki"))
    save_options.cluster = *cluster;
  co_return write_snapshot(state, arguments.path, save_options, env.clock->wall());
}

// Saves a snapshot through the running server, or from its database if it is stopped.
Task<Result<SnapshotInfo>> save_state(Env env, SnapshotArguments arguments) {
  bool started = false;  // a full disk is unavailable too, but does not mean a stopped server
  Result<SnapshotInfo> saved = co_await save_online(env, arguments, &started);
  const bool local =
      !arguments.data_dir.empty() && cmdutil::path_exists(arguments.data_dir + "/state.db");
  if (!saved && saved.error().code == Code::unavailable && !started && local) {
    saved = co_await save_offline(env, arguments);
  }
  co_return saved;
}

// Finds the keys for an encrypted snapshot. They are read from the server's files and never sent
// through the API.
Task<Result<ClusterKeys>> find_keys(Env env, SnapshotArguments arguments) {
  ClusterKeys out;
  out.directory = arguments.data_dir + "/pki";
  SKIFF_CO_TRY(const auto cluster, annotate(membership::ClusterPki::load(out.directory),
                                            "failed to read the cluster's keys"));
  out.cluster = cluster.contents;
  const auto client = co_await cmdutil::make_client(env, arguments.cluster);
  Result<cmdutil::EncryptionStatus> encryption = Error{Code::unavailable, ""};
  if (client)
    encryption = co_await cmdutil::get_record<cmdutil::EncryptionStatus>(
        client->get(), "/skiff/v1/encryption?local=true");
  if (!encryption && encryption.error().code == Code::unavailable) {
    SKIFF_CO_TRY(const auto opened, membership::Encryption::open(env, arguments.encryption()));
    out.encryption = opened->keys_for_snapshot();
    if (opened->root_keys().size() == 0) co_return invalid(opened->origin() + " is missing");
    co_return out;
  }
  if (!encryption) co_return encryption.error();
  if (encryption->source != "command") {
    const std::string path =
        arguments.managed ? arguments.managed->host_path(encryption->from) : encryption->from;
    SKIFF_CO_TRY(out.encryption, api::read_text_file(path));
    SKIFF_CO_CHECK(annotate(pki::EncryptionKeys::parse(out.encryption), path));
  }
  const auto ca_info =
      co_await cmdutil::get_record<joining::ServerInfo>(client->get(), "/skiff/v1/ca");
  if (ca_info) out.settings = ca_info->settings;
  co_return out;
}

// Returns the path for the unencrypted temporary snapshot. It is in the data directory, because the
// destination may be an untrusted disk. Removes leftovers of an interrupted command.
std::string temp_state_path(const std::string& data_dir) {
  constexpr std::string_view kSavingPrefix = "saving-";  // followed by the process ID
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(data_dir, ec)) {
    const std::string name = entry.path().filename();
    if (!name.starts_with(kSavingPrefix)) continue;
    const int process =
        parse_integer<int>(name.substr(kSavingPrefix.size(), name.find('.') - kSavingPrefix.size()))
            .value_or(0);
    if (process > 0 && ::kill(process, 0) != 0 && errno == ESRCH) fs::remove(entry.path(), ec);
  }
  return fmt::format("{}/{}{}", data_dir, kSavingPrefix, ::getpid());
}

std::string encrypted_name(Env env, const SnapshotInfo& info) {
  const std::string owner = snapshot_owner("by-hand", info.cluster);
  return SnapshotName{env.clock->wall(), info.revision, owner}.to_string();
}

// `given` is the argument: a file, a directory, or "" for the working directory.
std::string file_to_save(const std::string& given, const std::string& name) {
  std::error_code ec;
  return given.empty() || fs::is_directory(given, ec) ? (fs::path(given) / name).string() : given;
}

Result<IncludedData> find_data(Env env, const SnapshotArguments& arguments,
                               const ClusterKeys& keys) {
  IncludedData out{{arguments.data_dir, daemon::NodeRecord::read(arguments.data_dir).node_name},
                   {}};
  if (out.node.node.empty())
    return invalid(arguments.data_dir + "/node.json names no node; start the server once");
  std::signal(SIGTSTP, SIG_IGN);  // or pods could stay paused
  if (!keys.encryption.empty()) return out;
  if (arguments.encryption_keys_command.empty())
    return bad_request("--volumes needs --encryption-keys-command, as on the server");
  SKIFF_TRY(const auto encryption, membership::Encryption::open(env, arguments.encryption()));
  out.encryptor = membership::Encryption::decryptor(encryption->root_keys(), encryption->origin());
  return out;
}

Task<void> wait_for_interruption(Env env, std::atomic<bool>* is_interrupted) {
  asio::signal_set signals(env.executor, SIGINT, SIGTERM);
  co_await signals.async_wait(asio::use_awaitable);
  *is_interrupted = true;
}

// Credentials for backups may allow only writes.
Task<Result<bool>> may_exist(s3::Bucket* bucket, std::string key) {
  const auto objects = co_await bucket->list(key);
  if (!objects && objects.error().code == Code::forbidden) co_return true;
  if (!objects) co_return objects.error();
  co_return std::ranges::count(*objects, key, &s3::Object::key) != 0;
}

// A signal ends it in a way that aborts the upload, whose parts would otherwise stay.
Task<Result<void>> upload_unless_interrupted(
    Env env, s3::Bucket* bucket, std::string key, IncludedData* data,
    std::function<Result<void>(const ByteSink& sink)> write) {
  std::atomic<bool> is_interrupted = false;
  const Error interrupted{Code::canceled, "interrupted"};
  if (data != nullptr)
    data->node.proceed = [&] { return is_interrupted ? interrupted : Result<void>(); };
  const auto uploaded = co_await race_for(upload_stream(bucket, std::move(key), std::move(write)),
                                          wait_for_interruption(env, &is_interrupted));
  co_return uploaded.value_or(interrupted);
}

Task<Result<void>> save_encrypted(Env env, SnapshotArguments arguments) {
  SKIFF_CO_TRY(const Passphrase passphrase, read_passphrase(arguments.passphrase_file, true));
  const bool is_remote = s3::ObjectUrl::has_scheme(arguments.path);
  s3::ObjectUrl location;
  if (is_remote) {
    SKIFF_CO_TRY(location, s3::ObjectUrl::parse(arguments.path));
    SKIFF_CO_CHECK(arguments.s3.complete(s3::process_environment()));
  }
  SnapshotArguments plain = arguments;
  plain.path = temp_state_path(arguments.data_dir);
  const ScopeExit remove_plain([&] { ::unlink(plain.path.c_str()); });
  SKIFF_CO_TRY(const SnapshotInfo info, co_await save_state(env, plain));
  SKIFF_CO_TRY(const ClusterKeys keys, co_await find_keys(env, arguments));
  std::optional<IncludedData> included;
  if (arguments.volumes) {
    SKIFF_CO_TRY(included, find_data(env, arguments, keys));
  }
  IncludedData* data = included ? &*included : nullptr;
  EncryptedSnapshot saved;
  std::string path;
  if (is_remote) {
    s3::Bucket bucket(env, location.bucket, arguments.s3);
    if (!names_file(location)) {
      location.key = folder_prefix(location) + encrypted_name(env, info);
    } else if (included) {
      SKIFF_CO_TRY(included->replaces, co_await may_exist(&bucket, location.key));
    }
    const auto write = [&](const ByteSink& sink) -> Result<void> {
      SKIFF_TRY(saved, write_encrypted(*env.random, passphrase.text, keys, plain.path, data, sink));
      return {};
    };
    SKIFF_CO_CHECK(co_await upload_unless_interrupted(env, &bucket, location.key, data, write));
    path = location.to_string();
  } else {
    path = file_to_save(arguments.path, encrypted_name(env, info));
    if (included) included->replaces = cmdutil::path_exists(path);
    SKIFF_CO_TRY(saved,
                 encrypt_snapshot(*env.random, passphrase.text, keys, plain.path, path, data));
  }
  print_saved(saved.info, path);
  if (saved.contents) {
    saved.contents->print();
    if (const std::int64_t pause = saved.contents->longest_pause_ms; pause > 0)
      print_out("the longest pause of a pod was {} ms\n", pause);
  }
  if (keys.encryption.empty()) {
    print_out(
        "the encryption keys come from a command and are not included; restore with "
        "--encryption-keys-command\n");
  }
  if (!saved.contents || saved.contents->failures().empty()) co_return Result<void>();
  co_return Error{Code::conflict, "failed to save all data; " + path + " has the rest"};
}

Task<Result<void>> save(Env env, SnapshotArguments arguments) {
  if (arguments.volumes && arguments.managed)
    co_return bad_request("--volumes is for servers; skiff export includes a local cluster's");
  if (arguments.volumes && arguments.passphrase_file.empty())
    co_return bad_request("snapshots with volumes must be encrypted; set --passphrase-file FILE");
  if (!arguments.passphrase_file.empty())
    co_return co_await save_encrypted(env, std::move(arguments));
  if (s3::ObjectUrl::has_scheme(arguments.path)) {
    co_return bad_request("snapshots uploaded to S3 must be encrypted; set --passphrase-file FILE");
  }
  arguments.path =
      file_to_save(arguments.path, "skiff-" + s3::compact_time(env.clock->wall()) + ".snapshot");
  SKIFF_CO_TRY(const SnapshotInfo saved, co_await save_state(env, arguments));
  print_saved(saved, arguments.path);
  print_out(
      "saved without the cluster's keys, so it can only be restored into this data directory; use "
      "--passphrase-file FILE to include them\n");
  if (arguments.managed) print_out("it has no volumes or images; skiff save includes those\n");
  if (!cmdutil::path_exists(arguments.data_dir + "/state.db")) co_return Result<void>();
  // A user who has only the kubeconfig cannot read the keys.
  if (const Result<void> usable = check_local_keys(arguments.data_dir);
      !usable && usable.error().code == Code::invalid) {
    print_err("warning: {}\n", usable.error().message);
  }
  co_return Result<void>();
}

void print_list(const std::vector<SnapshotEntry>& items, const cmdutil::OutputFlag& output) {
  if (output.json())
    return cmdutil::print_json(api::encode_record(api::ItemList<SnapshotEntry>{items}));
  std::size_t width = 30;
  for (const SnapshotEntry& i : items) width = std::max(width, i.file.size());
  print_out("{:<{}} {:<16} {:<21} {:<8} {:<10} {}\n", "FILE", width, "REVISION", "TIME", "KEYS",
            "BYTES", "VERIFIED");
  for (const SnapshotEntry& i : items) {
    if (!i.problem.empty()) {
      print_out("{:<{}} {:<58} no: {}\n", i.file, width, "", i.problem);
      continue;
    }
    const std::string keys = i.keys ? fmt::to_string(*i.keys) : "-";
    print_out("{:<{}} {:<16} {:<21} {:<8} {:<10} {}\n", i.file, width, i.revision, i.time, keys,
              i.bytes.value_or(0), i.whole.value_or(false) ? "yes" : "encrypted");
    if (!i.contents) continue;
    print_out("  with {}\n", i.contents->summary());
    for (const std::string& problem : i.contents->problems()) print_out("  {}\n", problem);
  }
}

Task<Result<void>> list_bucket(Env env, SnapshotArguments arguments) {
  SKIFF_CO_TRY(const s3::ObjectUrl location, s3::ObjectUrl::parse(arguments.path));
  SKIFF_CO_CHECK(arguments.s3.complete(s3::process_environment()));
  s3::Bucket bucket(env, location.bucket, arguments.s3);
  const std::string prefix = folder_prefix(location);
  SKIFF_CO_TRY(const auto objects, co_await bucket.list(prefix));
  std::vector<SnapshotEntry> items;
  for (const s3::Object& o : objects) {
    const std::string name = o.key.substr(prefix.size());
    if (!name.ends_with(kEncryptedSuffix)) continue;
    SnapshotEntry row{.file = name, .bytes = o.size};
    if (const auto parsed = SnapshotName::parse(name)) {
      row.revision = parsed->revision;
      row.time = format_time(parsed->time);
    }
    items.push_back(std::move(row));
  }
  print_list(items, arguments.output);
  co_return Result<void>();
}

// Returns the keys that a restore with the same flags would have.
Result<LocalKeys> find_local_keys(Env env, SnapshotArguments arguments) {
  const auto target = arguments.cluster.select_data_dir();
  arguments.data_dir = target ? target->data_dir : ".";
  const auto encryption = membership::Encryption::open(env, arguments.encryption());
  const bool own_keys =
      !arguments.encryption_keys.empty() || !arguments.encryption_keys_command.empty();
  if (own_keys && !encryption) return encryption.error();
  // Encrypted snapshots include their keys, so the listing is of use without any.
  LocalKeys out{membership::Encryption::decryptor({}, "the files that this user can read"),
                own_keys};
  if (encryption && (own_keys || target)) out.encryptor = (*encryption)->encryptor();
  if (target && !cmdutil::path_exists(target->data_dir + "/agent.json"))
    out.usable = encryption ? check_local_keys(target->data_dir) : encryption.error();
  return out;
}

Task<Result<void>> ls(Env env, SnapshotArguments arguments) {
  if (s3::ObjectUrl::has_scheme(arguments.path))
    co_return co_await list_bucket(env, std::move(arguments));
  if (!arguments.path.empty()) {
    Passphrase passphrase;
    if (!arguments.passphrase_file.empty()) {
      SKIFF_CO_TRY(passphrase, read_passphrase(arguments.passphrase_file, false));
    }
    SKIFF_CO_TRY(const LocalKeys keys, find_local_keys(env, arguments));
    SKIFF_CO_TRY(const auto items, describe_snapshots(arguments.path, passphrase, keys));
    print_list(items, arguments.output);
    co_return Result<void>();
  }
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_client(env, arguments.cluster));
  SKIFF_CO_TRY(const auto report,
               co_await cmdutil::get_record<SnapshotReport>(client.get(), "/skiff/v1/snapshots"));
  if (arguments.output.json()) {
    cmdutil::print_json(api::encode_record(report));
    co_return Result<void>();
  }
  const std::int64_t every = report.every_seconds;
  print_out("{}", report.directory);
  if (every > 0) {
    print_out(": one every {} s, {} are kept\n", every, report.keep);
  } else {
    print_out(": no schedule (skiff server --snapshot-schedule)\n");
  }
  if (!report.error.empty()) print_out("the last snapshot failed: {}\n", report.error);
  if (const auto& copies = report.copies) {
    const std::string& last = copies->last;
    print_out("copies in {}, {} are kept{}{}\n", copies->place, copies->keep,
              last.empty() ? "" : "; last ", last);
    if (!copies->error.empty()) print_out("the last upload failed: {}\n", copies->error);
  }
  print_list(report.items, arguments.output);
  co_return Result<void>();
}

Result<void> prepare_data_dir_access(SnapshotArguments& arguments) {
  if (arguments.verb == "ls") return {};
  const bool restores = arguments.verb != "save";
  const bool needs_files = restores || !arguments.passphrase_file.empty();
  SKIFF_TRY(const cmdutil::ClusterTarget target,
            needs_files ? arguments.cluster.select_data_dir() : arguments.cluster.select());
  if (needs_files && cmdutil::path_exists(target.data_dir + "/agent.json")) {
    return bad_request(target.data_dir +
                       " is the data directory of an agent; give a server's with --data-dir");
  }
  arguments.data_dir = target.data_dir;
  if (needs_files) arguments.cluster = {"", "", "", target.data_dir};
  arguments.managed = target.managed;
  if (!target.managed) return {};
  const bool is_running = !target.managed->is_stopped();
  if (is_running && !restores) return target.managed->require_running();
  if (is_running) {
    const std::string name = target.managed->name();
    return Error{Code::conflict, "the cluster \"" + name + "\" is running; run skiff stop " + name +
                                     ", " + arguments.verb + ", and run skiff start " + name};
  }
  return target.managed->become_owner();  // the database is about to be opened
}

Task<Result<void>> execute_snapshot_command(Env env, SnapshotArguments arguments) {
  SKIFF_CO_CHECK(prepare_data_dir_access(arguments));
  if (arguments.verb == "save") co_return co_await save(env, arguments);
  if (arguments.verb == "restore") co_return co_await restore_snapshot(env, arguments);
  if (arguments.verb == "salvage") co_return co_await salvage_data_directory(env, arguments);
  co_return co_await ls(env, arguments);
}

}  // namespace

Result<int> snapshot_main(cmdutil::CommandLine& line) {
  SnapshotArguments arguments;
  arguments.cluster.add_flags(line);
  line.add("passphrase-file", &arguments.passphrase_file, "FILE",
           "file whose first line is the passphrase that encrypts or decrypts the snapshot");
  line.add("force", &arguments.force, "",
           "restore even if the snapshot belongs to a different cluster or node");
  line.add(
      "volumes", &arguments.volumes, "",
      "save this node's local-path volumes and imported images too; pauses their pods briefly");
  line.add("keep-volumes", &arguments.keep_volumes, "",
           "restore only the objects and keys, even if the snapshot has volumes and images");
  line.add("default-local-storage-path", &arguments.storage_dir, "DIR",
           "directory to restore volumes into (default DATA_DIR/storage)");
  line.add("encryption-keys", &arguments.encryption_keys, "FILE",
           "encryption key file, if the server runs with --encryption-keys");
  line.add("encryption-keys-command", &arguments.encryption_keys_command, "CMD",
           "command that prints the encryption keys, if the server uses one");
  add_s3_flags(line, arguments.s3);
  arguments.output.add_to(line);
  SKIFF_TRY(
      const auto words,
      line.parse_subcommand(kSnapshotUsage,
                            {{"save", {0, 1}, {"volumes"}},
                             {"restore", {0, 1}, {"keep-volumes", "default-local-storage-path"}},
                             {"salvage", {0, 1}},
                             {"ls", {0, 1}, {"output"}}}));
  arguments.verb = words[0];
  daemon::raise_file_limit();  // each level of a volume's directories takes descriptors
  if (!arguments.storage_dir.empty())
    arguments.storage_dir = cmdutil::normal_path(arguments.storage_dir);
  if (words.size() > 1) arguments.path = words[1];
  return cmdutil::run_task([&](Env env) { return execute_snapshot_command(env, arguments); });
}

}  // namespace skiff::backup
