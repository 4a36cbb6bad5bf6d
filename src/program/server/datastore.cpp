#include "datastore.hpp"

#include <linux/magic.h>
#include <sys/vfs.h>

#include "connection_threads.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/lib/pki/encryption.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/membership/database_swap.hpp"
#include "skiff/program/membership/member_files.hpp"
#include "skiff/program/membership/only_member.hpp"
#include "skiff/storage/raft/http_network.hpp"
#include "skiff/storage/store/format.hpp"
#include "tls_options.hpp"

namespace skiff::server {
namespace {

// Its key exists only in the memory of this process.
class EphemeralEncryptor final : public store::Encryptor {
 public:
  bool covers(std::string_view) const override { return true; }
  std::string encrypt(std::string_view key, std::string_view value) const override {
    return keys_.encrypt(random_, key, value);
  }
  Result<std::string> decrypt(std::string_view key, std::string_view encrypted) const override {
    return keys_.decrypt(key, encrypted);
  }

 private:
  mutable SystemRandom random_;
  pki::EncryptionKeys keys_ = pki::EncryptionKeys::generate(random_);
};

store::PagingOptions paging_options(const std::string& data_dir) {
  struct statfs filesystem {};
  // Nothing collects finished Jobs that have no TTL.
  store::PagingOptions options{.directory = data_dir,
                               .summarize = registry::summary_of,
                               .small_values_prefix = "/batch/jobs/",
                               .max_unused_bytes = memory_share(Use::unused_values)};
  if (::statfs(data_dir.c_str(), &filesystem) != 0 || filesystem.f_type != TMPFS_MAGIC)
    options.encryptor = std::make_shared<EphemeralEncryptor>();
  return options;
}

bool may_mean_damage(const Error& error) {
  return error.code == Code::invalid || error.code == Code::internal ||
         error.code == Code::conflict;
}

}  // namespace

Task<void> Datastore::page_out_periodically() {
  for (;;) {
    co_await env_.clock->sleep_for(store::kPageOutPeriod);
    co_await store->page_out();
  }
}

// Adds the recovery advice to an error that indicates corrupt files.
Result<void> Datastore::with_advice(Result<void> result) const {
  if (result || !has_database() || !may_mean_damage(result.error())) return result;
  return membership::with_recovery_advice(result.error(), node_);
}

Result<void> Datastore::read_own_keys() {
  if (!options_.encryption.has_own_keys()) return {};
  SKIFF_TRY(encryption, membership::Encryption::open(env_, options_.encryption));
  return {};
}

Task<Result<void>> Datastore::open(daemon::ExitStack* exits) {
  Result<void> opened;
  if (has_database()) {
    SKIFF_CO_CHECK(membership::finish_database_swap(node_.data_dir));
    co_await membership::recover_member_files(env_, &node_, &options_);
    opened = membership::check_state_is_present(node_);
  }
  if (!opened && opened.error().reason != store::kDamagedDatabase) co_return opened;
  membership = membership::make_membership(critical_component_env(env_, "store"), node_, options_);
  exits->defer_task("connections to other servers", [this] { return membership->stop(); });
  if (!opened && membership->shared()) co_return with_advice(opened);
  SKIFF_CO_CHECK(co_await membership->prepare());
  auto keys = membership::load_or_create_identity(env_, node_, certificates_);
  if (!keys && has_database() && may_mean_damage(keys.error()))
    co_return membership::with_key_advice(keys.error());
  SKIFF_CO_TRY(identity, std::move(keys));
  if (!encryption) {  // generated keys may have come with the join
    SKIFF_CO_TRY(encryption, membership::Encryption::open(env_, options_.encryption));
  }
  exits->defer_task("the store", [this] { return close_store(); });
  exits->defer_task("open connections", [this] { return disconnect(); });
  SKIFF_CO_TRY(http::Handler * peers, membership->connect(identity));
  if (peers) {
    mux.mount(std::string(raft::kRaftPath), peers);
    SKIFF_CO_CHECK(listen());
  }
  if (opened) opened = co_await open_store();
  if (!opened && opened.error().reason == store::kDamagedDatabase && membership->shared() &&
      recovers_alone()) {
    // The recovery reads the same files, and reports a failure to do so.
    const Result<bool> is_alone = membership::confirm_only_member(node_.data_dir);
    if (is_alone && !*is_alone) opened = co_await open_store();
  }
  if (!opened && recovers_alone()) opened = co_await recover(opened.error());
  if (lacks_only_database_) co_await disconnect();
  SKIFF_CO_CHECK(with_advice(opened));
  if (options_.cluster_reset && !membership::PendingRestore::exists(node_.data_dir))
    SKIFF_CO_CHECK(membership::PendingRestore().write(node_.data_dir));
  // What a new member has in its directory may be from another cluster.
  compares_copies_ = has_database() && !daemon::NodeRecord::read(node_.data_dir).datastore.empty();
  if (!https) SKIFF_CO_CHECK(listen());
  co_return Result<void>();
}

bool Datastore::recovers_alone() const {
  if (!has_database() || options_.cluster_reset) return false;
  return !membership->shared() || membership::is_only_member(node_.data_dir);
}

Task<Result<void>> Datastore::recover(Error failure) {
  const auto undoes = [this](const auto& feature) { return feature->undoes_failed_start(node_); };
  const bool is_final = std::ranges::none_of(node_.features, undoes);
  lacks_only_database_ = is_final;
  if (failure.reason != store::kDamagedDatabase) co_return failure;
  // The rest of the message is advice.
  const std::string damage = failure.message.substr(0, failure.message.find("; "));
  for (const auto& feature : node_.features) {
    const auto replaced =
        co_await feature->replace_database(env_, &node_, encryption.get(), damage);
    if (!replaced) failure.message += "; failed to replace it: " + replaced.error().message;
    if (!replaced || !*replaced) continue;
    const Result<void> opened = co_await open_store();
    lacks_only_database_ = is_final && !opened;
    co_return opened;
  }
  co_return failure;
}

Task<Result<void>> Datastore::open_store() {
  SKIFF_CO_TRY(auto log, membership->open_log(encryption->encryptor()));
  const store::StoreOptions store_options{.paging = paging_options(node_.data_dir)};
  const Env store_env = critical_component_env(env_, "store");
  auto* const repairable = dynamic_cast<store::RepairableLog*>(log.get());
  auto* const replicated = dynamic_cast<raft::RaftLog*>(log.get());
  SKIFF_CO_TRY(store, co_await store::Store::open(store_env, std::move(log), store_options));
  database = repairable;
  raft_log = replicated;
  co_return Result<void>();
}

Result<void> Datastore::listen() {
  const Env env = component_env(env_, "apiserver");
  http::ServerOptions o;
  o.address = node_.bind_address.to_string();
  o.port = node_.https_port;
  o.tls = api_tls(identity, access_);
  o.format_rejection = apiserver::ApiServer::format_rejection;
  o.name = "apiserver";
  SKIFF_TRY(http::ConnectionThreads threads, connection_threads());
  auto server = std::make_unique<http::ThreadedServer>(env, mux, std::move(o), std::move(threads));
  SKIFF_CHECK(server->listen());
  https = std::move(server);
  return {};
}

Task<void> Datastore::disconnect() {
  if (!https) co_return;
  if (store) co_await membership->transfer_leadership();
  co_await https->stop(2s);
  https.reset();
}

Task<void> Datastore::close_store() {
  if (!store) co_return;
  const Result<void> closed = co_await store->close();
  if (!closed) log::error("server", "failed to close the datastore", {{"error", closed.error()}});
  database = nullptr;
  raft_log = nullptr;
  store.reset();
}

}  // namespace skiff::server
