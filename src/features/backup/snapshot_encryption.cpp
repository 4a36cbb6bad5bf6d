#include "snapshot_encryption.hpp"

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/program/daemon/node_options.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "snapshot_names.hpp"

namespace skiff::backup {

SnapshotEncryption::SnapshotEncryption(const Feature::ServerContext& server,
                                       std::string passphrase_file)
    : random_(*server.env.random),
      encryption_(server.encryption),
      passphrase_file_(std::move(passphrase_file)),
      data_{{server.options.data_dir, server.options.node_name}, server.encryption.encryptor()} {
  data_.node.proceed = [this]() -> Result<void> {
    if (is_interrupted_) return Error{Code::canceled, "the server is stopping"};
    return {};
  };
  if (passphrase_file_.empty()) return;
  keys_ = {server.identity.cluster_pki->contents, server.options.data_dir + "/pki", "",
           server.options.shared_settings()};
}

ClusterKeys SnapshotEncryption::current_keys() const {
  ClusterKeys keys = keys_;
  keys.encryption = encryption_.keys_for_snapshot();
  return keys;
}

Result<SnapshotEncryption::Contents> SnapshotEncryption::record(
    const Result<EncryptedSnapshot>& written) const {
  if (!written) return written.error();
  const Contents& contents = written->contents;
  if (!contents) return contents;
  log::info("backup", "volumes saved",
            {{"contents", contents->summary()}, {"longest_pause_ms", contents->longest_pause_ms}});
  last_contents_.store(std::make_shared<const SnapshotContents>(*contents));
  for (const std::string& problem : contents->problems()) log::warn("backup", problem);
  return contents;
}

Result<SnapshotEncryption::Contents> SnapshotEncryption::write_file(const std::string& snapshot,
                                                                    const std::string& path) const {
  SKIFF_TRY(const Passphrase passphrase, read_passphrase(passphrase_file_, true));
  return record(encrypt_snapshot(random_, passphrase.text, current_keys(), snapshot, path));
}

Result<SnapshotEncryption::Contents> SnapshotEncryption::write_file_with_volumes(
    const std::string& snapshot, const std::string& path) const {
  SKIFF_TRY(const Passphrase passphrase, read_passphrase(passphrase_file_, true));
  IncludedData data = data_;
  const auto write = [&] {
    return record(
        encrypt_snapshot(random_, passphrase.text, current_keys(), snapshot, path, &data));
  };
  Result<Contents> written = write();
  if (written || written.error().code == Code::canceled) return written;
  data.node.failure = written.error();
  return write();
}

Result<SnapshotEncryption::Contents> SnapshotEncryption::stream_with_volumes(
    const std::string& snapshot, std::optional<Error> failure, const ByteSink& sink) const {
  SKIFF_TRY(const Passphrase passphrase, read_passphrase(passphrase_file_, true));
  IncludedData data = data_;
  data.node.failure = std::move(failure);
  return record(write_encrypted(random_, passphrase.text, current_keys(), snapshot, &data, sink));
}

// The state in an encrypted snapshot was verified when it was written, and the encryption detects
// later damage, so it is not loaded into memory again.
Result<void> SnapshotEncryption::recheck(const std::string& path) const {
  if (!path.ends_with(kEncryptedSuffix)) {
    SKIFF_CHECK(verify_snapshot(path, data_.encryptor));
    return {};
  }
  if (passphrase_file_.empty()) return bad_request(path + " needs a passphrase");
  SKIFF_TRY(const Passphrase passphrase, read_passphrase(passphrase_file_, false));
  SKIFF_CHECK(check_encrypted(path, passphrase, data_.node.proceed));
  return {};
}

std::vector<std::string> SnapshotEncryption::volume_notes() const {
  const auto contents = last_contents_.load();
  return contents ? contents->notes() : std::vector<std::string>();
}

Task<void> SnapshotEncryption::interrupt_when_cancelled() {
  is_interrupted_ = false;
  const ScopeExit interrupt([this] { is_interrupted_ = true; });
  Signal never(co_await asio::this_coro::executor);
  co_await never.wait();
}

}  // namespace skiff::backup
