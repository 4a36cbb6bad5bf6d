// Where a server keeps its state, and how it joins other servers. Errors are one line for the user.
#pragma once

#include "skiff/program/daemon/node_options.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "skiff/storage/etcd/etcd.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::membership {

struct DatastoreChoice {
  enum class Kind : std::uint8_t { sqlite, memory, etcd };
  Kind kind = Kind::sqlite;
  std::vector<std::string> endpoints = {};  // of etcd

  static Result<DatastoreChoice> parse(std::string_view text);
  std::string to_string() const;
};

struct JoinOptions {
  std::string server;       // the URL of the server to join with `token`; "": none
  std::string token;        // a join token or a pre-shared token
  std::string agent_token;  // a pre-shared token that admits only agents
  std::string token_file;
  std::string agent_token_file;
};

struct Options {
  DatastoreChoice datastore;
  store::SqliteOptions sqlite;
  etcd::EtcdOptions etcd;
  struct EtcdFiles {
    std::string ca, certificate, key, password;
  } etcd_files;
  std::optional<Duration> history;  // of either; empty: its default
  EncryptionOptions encryption;

  JoinOptions join;
  bool cluster_init = false;
  bool cluster_reset = false;
  std::optional<Duration> election_timeout;  // empty: Raft's default

  void add_flags(cmdutil::Flags& flags);
  // Fills in what follows from other flags, checks combinations, and reads the token files. Blocks.
  Result<void> complete(const daemon::NodeOptions& node);
  // Reads `etcd_files` into `etcd`. Blocks.
  Result<void> load_files();

  bool uses_sqlite() const { return datastore.kind == DatastoreChoice::Kind::sqlite; }
  bool uses_etcd() const { return datastore.kind == DatastoreChoice::Kind::etcd; }
};

}  // namespace skiff::membership
