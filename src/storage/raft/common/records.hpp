// Encodes Raft entry payloads (store records or membership) and Ops forwarded to the leader.
// docs/internals/raft.md describes the formats.
#pragma once

#include <span>

#include "skiff/storage/raft/raft.hpp"
#include "skiff/storage/store/wire.hpp"

namespace skiff::raft {

// Version, checksum, records. Values of keys that `encryptor` covers are encrypted. The format is
// that of `cluster_version`, which this build must support.
std::string encode_records(std::span<const store::Record> records,
                           const store::Encryptor* encryptor,
                           ClusterVersion cluster_version = kFirstClusterVersion);
// Fails with internal if corrupt, with method_not_allowed for a later release's format, or with the
// `Encryptor`'s error if a value cannot be decrypted.
Result<std::vector<store::Record>> decode_records(std::string_view bytes,
                                                  const store::Encryptor* encryptor);
// Loads the data keys in `entries`, committed or not. The database and the earlier entries may have
// them only under a root key that has since been replaced.
void preload_data_keys(std::span<const Entry> entries, const store::Encryptor* encryptor);

// Not encrypted here: the leader writes the revision into the values, and TLS protects them in
// transit.
void put_ops(std::string& out, const std::vector<store::Op>& ops);
Result<std::vector<store::Op>> get_ops(store::WireReader& in);

using OpResults = std::vector<Result<store::Revision>>;
void put_results(std::string& out, const OpResults& results);
bool get_results(store::WireReader& in, OpResults& out);

void put_error(std::string& out, const Error& error);
Error get_error(store::WireReader& in);

// Uses the core's format, since the core reads it too. Decoding here is strict.
std::string encode_servers(const Servers& servers);
Result<Servers> decode_servers(std::string_view bytes);
// Whether `address` is a valid server address: an http or https URL without path, at most 255
// bytes.
bool is_address(std::string_view address);

}  // namespace skiff::raft
