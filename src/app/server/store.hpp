// Datastore settings derived from the server's flags.
#pragma once

#include <memory>

#include "options/options.hpp"
#include "skiff/etcd/etcd.hpp"
#include "skiff/store/store.hpp"

namespace skiff::app {

// The settings of an external etcd: reads the files they name. `cluster`: Identity::permanent_id,
// or
// "" where that is not known yet. Blocking. Fails with one line for the user.
Result<etcd::EtcdOptions> etcd_options(const ServerOptions& options, std::string cluster);

// The settings of the local database.
store::SqliteOptions sqlite_options(const ServerOptions& options,
                                    std::shared_ptr<const store::Encryptor> encryptor);

}  // namespace skiff::app
