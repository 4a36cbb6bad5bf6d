// Datastore settings derived from the server's flags.
#pragma once

#include <memory>

#include "skiff/program/daemon/options.hpp"
#include "skiff/storage/etcd/etcd.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::membership {

// The settings of an external etcd. Reads the files that the flags name. `cluster` is
// Identity::permanent_id, or "" if that is not known yet. Blocking. Fails with one line for the
// user.
Result<etcd::EtcdOptions> etcd_options(const daemon::ServerOptions& options, std::string cluster);

// The settings of the local database.
store::SqliteOptions sqlite_options(const daemon::ServerOptions& options,
                                    std::shared_ptr<const store::Encryptor> encryptor);

}  // namespace skiff::membership
