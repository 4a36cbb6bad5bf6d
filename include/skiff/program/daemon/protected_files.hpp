// Keeps a second copy, with a checksum, of the small files that make a node what it is: keys,
// certificates, identity and settings. protected_table.cpp lists them. The copies of keys are in
// pki/.copies, so they move with that directory; the others are in DATA_DIR/copies.
//
// A file is restored only if it is lost, does not parse, fails a checksum or a signature, or lacks
// a root key that is in use. Any other change stays. A copy is replaced only by what skiff has
// written or what has worked. Whatever is replaced is kept: see kept_files.hpp.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/lib/pki/encryption.hpp"

namespace skiff::daemon {

struct ProtectedFile;
struct ScrubbedFile;

// Writes a file atomically and durably, and updates its copy. Keeps what was there, and reports
// that unless skiff had written it. Of a kubeconfig, it replaces only what skiff had written. Use
// it for every write of a listed file that may exist. Blocks.
Result<void> write_protected(const std::string& path, std::string_view text);
// The same for DIRECTORY/NAME.key and DIRECTORY/NAME.crt.
Result<void> write_protected_pair(const std::string& directory, const std::string& name,
                                  const pki::KeyPair& pair);
// Removes a listed file that is unusable, so that another can be made. Keeps it, and reports that
// with `cause`. Blocks.
Result<void> remove_protected(const std::string& path, const Error& cause);
// Like files::read(), but returns the copy of a damaged file. For what is read before
// repair_at_start(). Blocks.
Result<std::string> read_protected(const std::string& path);
// The generated root keys that have last worked, if any. Blocks.
pki::EncryptionKeys read_proved_root_keys(const std::string& data_dir);

struct RootKeysInUse {
  std::vector<std::string> needed;  // the IDs of those that wrap the data keys
  pki::EncryptionKeys in_memory;
};

// Calls must not overlap. Repairs are reported with report_repair().
class ProtectedFiles {
 public:
  // With `own_root_keys`, the user supplies the root keys, and none may be left on the disk.
  ProtectedFiles(Env env, std::string data_dir, bool own_root_keys);

  // A server calls this before repair_at_start(); without it, every root key in the copy is needed.
  // `in_use` is called on the event loop, from adopt_after_start() on.
  void follow_root_keys(std::function<RootKeysInUse()> in_use);
  // Call with the data directory locked, before its files are used. Logs its failures. Blocks.
  void repair_at_start();
  // Adds to the error of a start which files have changed, and where the versions that worked are.
  Result<void> explain(Result<void> started) const;
  // Call once the start has proved the files usable. Copies those that cannot be made again, and
  // restores root keys that the store has needed. Blocks.
  void adopt_after_start();
  // Copies the others too, and repairs all of them, also from memory. This outlives the row.
  ScrubbedFile row();

 private:
  enum class Moment : std::uint8_t { start, started, running, stop };
  struct Change {
    std::string text;
    std::string kept;  // the path of the version that has worked
  };
  struct Known {
    std::string stamp;             // of the file and its copy, when they were last read
    std::optional<Change> change;  // well-formed, but not yet proved
    bool damaged = false;
  };

  bool is_in_use(const ProtectedFile& file) const;
  std::string stamp_of(const ProtectedFile& file) const;
  // Returns whether the file or its copy is still damaged. Otherwise, updates the copy.
  Result<bool> examine(const ProtectedFile& file, bool repair);
  std::optional<std::string> damage_of(const ProtectedFile& file, const Result<std::string>& found,
                                       std::string& good) const;
  Result<void> restore(const ProtectedFile& file, std::string_view damage, const std::string& text,
                       std::string_view source);
  // Returns whether `text` has proved to work, and takes the place of `good`.
  Result<bool> follow_change(const ProtectedFile& file, const std::string& text,
                             const std::string& good);
  bool has_needed_root_keys(const std::string& path) const;
  void release(const ProtectedFile& file);
  Result<void> check_all(bool changed_only);
  Result<void> repair_all();
  Task<Result<void>> check(Moment moment);
  Task<Result<std::string>> repair();

  Env env_;
  std::string data_dir_;
  bool own_root_keys_;
  std::function<RootKeysInUse()> root_keys_in_use_;
  RootKeysInUse root_keys_;  // its last result
  Moment moment_ = Moment::start;
  std::map<std::string_view, Known> known_;  // by name
  TimePoint next_full_check_{};
  bool damaged_ = false;  // any of them; used on the event loop
};

}  // namespace skiff::daemon
