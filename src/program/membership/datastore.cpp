#include "datastore.hpp"

#include <algorithm>

#include "skiff/lib/base/files.hpp"

namespace skiff::membership {
namespace {

// The text of a file named by a flag; "" where there is none.
Result<std::string> read_flag_file(const std::string& path, const char* flag) {
  if (path.empty()) return std::string();
  auto text = files::read(path);
  if (!text) return annotate(text.error(), std::string(flag));
  if (text->find_first_not_of(" \t\r\n") != std::string::npos) return text;
  return Error{Code::bad_request, std::string(flag) + " " + path + " is empty"};
}

}  // namespace

store::SqliteOptions sqlite_options(const daemon::ServerOptions& options,
                                    std::shared_ptr<const store::Encryptor> encryptor) {
  store::SqliteOptions sqlite;
  sqlite.path = options.data_dir + "/state.db";
  if (options.durability == "relaxed") sqlite.durability = store::Durability::relaxed;
  sqlite.history = options.history_age;
  sqlite.history_bytes = options.history_size;
  sqlite.encryptor = std::move(encryptor);
  return sqlite;
}

Result<etcd::EtcdOptions> etcd_options(const daemon::ServerOptions& options, std::string cluster) {
  etcd::EtcdOptions o;
  for (std::size_t at = 0; at <= options.datastore.size();) {
    const std::size_t end = std::min(options.datastore.find(',', at), options.datastore.size());
    o.endpoints.push_back(options.datastore.substr(at, end - at));
    at = end + 1;
  }
  o.prefix = options.datastore_prefix;
  o.cluster = std::move(cluster);
  SKIFF_TRY(o.tls.ca_pem, read_flag_file(options.datastore_ca, "--datastore-cafile"));
  SKIFF_TRY(o.tls.identity.certificate_pem,
            read_flag_file(options.datastore_cert, "--datastore-certfile"));
  SKIFF_TRY(o.tls.identity.key_pem, read_flag_file(options.datastore_key, "--datastore-keyfile"));
  o.user = options.datastore_user;
  SKIFF_TRY(o.password,
            read_flag_file(options.datastore_password_file, "--datastore-password-file"));
  // Editors append a newline.
  while (!o.password.empty() && (o.password.back() == '\n' || o.password.back() == '\r')) {
    o.password.pop_back();
  }
  o.history = options.history_age;
  o.lease = 6s;  // a failed leader must be replaced in time to start a pod within 10 seconds
  return o;
}

}  // namespace skiff::membership
