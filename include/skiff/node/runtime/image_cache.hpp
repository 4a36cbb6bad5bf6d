// The directory in which the image stores of local clusters keep their layers together. Each store
// still has its own index, which says which images it has and who may use them. See
// docs/decisions/0098-image-cache.md.
//
//   layers/, checksums/, ingest/   as in a store of its own (images.hpp)
//   notes/HASH      what a registry or a container engine has supplied
//   claims/DIGEST   locked by the process that downloads this layer; has its byte count
//   trash/          what discard_unused() has chosen
//
// Any number of processes may use it at once, and may be killed or suspended at any time. All
// functions block, and are thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {

class ImageCache {
 public:
  struct Amount {
    std::uint64_t layers = 0;
    std::uint64_t bytes = 0;  // of file content
  };
  struct Usage {
    Amount used, unused, discarded;
  };

  explicit ImageCache(std::string root) : root_(std::move(root)) {}
  const std::string& root() const noexcept { return root_; }

  // Creates the cache if necessary. No layer is discarded while the descriptor is open. Keep it
  // from before looking for a layer until an index lists that.
  Result<UniqueFd> hold() const;
  // Excludes hold(). Fails with conflict instead of waiting, and with not_found without a cache.
  Result<UniqueFd> try_lock() const;

  // Notes only save work: any of them can be missing, and the oldest are dropped.
  std::optional<std::string> recall(std::string_view key) const;
  void remember(std::string_view key, std::string_view text) const;

  // Claims keep two processes from downloading the same layer. `digest` has 64 hexadecimal digits.
  // They require hold().
  struct Claim {
    UniqueFd fd;              // holds the claim; empty if another process has it
    std::string progress;     // changes as long as that process gets on
    std::uint64_t bytes = 0;  // that it has downloaded
  };
  Result<Claim> try_claim(const std::string& digest) const;
  // Without `bytes`, as while the layer is unpacked, the count stays.
  void report_progress(const std::string& digest, std::optional<std::uint64_t> bytes = {}) const;

  // `used` has the IDs of the layers that any store lists.
  Usage usage(const std::set<std::string>& used) const;
  // Moves the least recently used of the other layers to trash() until at most `kept_bytes` of them
  // are left; with 0, all of them and their notes. Also moves what killed processes have left.
  // Requires try_lock(), from before `used` was read.
  Result<Usage> discard_unused(const std::set<std::string>& used, std::uint64_t kept_bytes) const;
  // Its entries can be removed at any time, without a lock.
  std::string trash() const { return root_ + "/trash"; }

  // Moves the layers and notes that this cache lacks from the trusted cache in `directory`, which
  // is on the same mount and has been flushed to disk. Requires hold().
  Result<void> merge(const std::string& directory) const;

 private:
  std::string root_;
};

// These read the image store at `store`, which may be in use.

// The IDs of the layers that its index lists; none without an index. Fails if that is damaged.
Result<std::set<std::string>> layers_of_store(const std::string& store);

struct StoredImage {
  std::string id;
  std::string config;                    // the document; "" if it is damaged
  TagOrigin origin = TagOrigin::pulled;  // of the name that was asked for
  bool lost_owners = false;              // it was unpacked without the users that own its files
};
// `ref` is as for ImageStore::resolve(), with Docker Hub as the default registry.
Result<StoredImage> read_stored_image(const std::string& store, const std::string& ref);

// For a store that was copied from a save, and is not in use: from now on, the host's images move
// none of its tags.
Result<void> keep_stored_tags(const std::string& store);

}  // namespace skiff::runtime
