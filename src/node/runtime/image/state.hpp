// The internal state of ImageStore. Use only on the node's strand.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "image/disk.hpp"
#include "image/documents.hpp"
#include "image/index.hpp"
#include "image/registry.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/keyed_mutex.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/node/runtime/image_host.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/node/runtime/local_node_settings.hpp"

namespace skiff::runtime {

// An image being added, whose layers are already unpacked.
struct PendingImage {
  std::string config;    // the document; its digest is the image's id
  std::string manifest;  // the document, "" when there is none
  ConfigDocument parsed;
  std::vector<std::string> tags;
  std::vector<std::string> digests;
  std::set<std::string> imported_digests;
  ImageAccess access = {};
  std::string pulled_for = {};  // as in ImageRecord
  TagOrigin origin = TagOrigin::pulled;

  // With the names that a pull of `ref` gives it. `digest` is what `ref` has resolved to.
  static PendingImage pulled(const ImageReference& ref, const std::string& digest,
                             ImageAccess access);
};

// Where a pull gets its layers from, and with which credential.
struct LayerOrigin {
  std::string repository;  // with its registry
  ImageAccess access;
  std::string source = {};  // Repository::source()
  // Layers of the node for which the host pulls, whose access needs no proof. May be null.
  std::shared_ptr<const std::set<std::string>> readable_layers = {};
};
// Stands for all sources that ask for no credential.
inline constexpr const char* kPublicSource = "an open registry";

// The manifest for the node's platform. For an image that the node has, `source` may be only the
// digest that identified it, and `layers` is then empty.
struct ImageManifest {
  Repository::Manifest source;
  std::string config_digest;
  std::vector<Descriptor> layers;
};

// The imported images of a shared store, which a node of a local cluster uses in place.
struct SharedImages {
  std::string version;  // changes when the store's index does
  ImageIndex index;

  // Returns nullopt if the index is still at `version`. Blocks.
  static Result<std::optional<SharedImages>> read(const std::string& root,
                                                  const std::string& version);
};

struct ImageStore::State : std::enable_shared_from_this<ImageStore::State> {
  State(Env e, ImageOptions o);

  struct Builtin {
    std::string executable;
    ImageConfig config;
  };
  // A pull in progress, shared by identical requests.
  struct Pull {
    explicit Pull(const Executor& executor) : done(executor), abandoned(executor) {}
    std::optional<Result<Image>> result;
    Signal done;
    std::size_t callers = 0;
    Signal abandoned;               // the last caller has left, which ends the downloads
    bool interrupted = false;       // that has happened
    PullProgress progress;          // `done` counts only the layers that are complete
    std::set<std::string> awaited;  // the digests of the others, in hexadecimal
    LayerCheck check = LayerCheck::metadata;
    std::string ns;
    bool offline = false;   // see ImageStore::pull_offline()
    bool resolved = false;  // a registry or a mirror has told which image has the name
    std::shared_ptr<const std::set<std::string>> readable_layers;  // as in LayerOrigin
  };
  // Counts among the callers of a pull while it exists.
  class Caller {
   public:
    explicit Caller(std::shared_ptr<Pull> pull) : pull_(std::move(pull)) { ++pull_->callers; }
    Caller(const Caller&) = delete;
    Caller& operator=(const Caller&) = delete;
    ~Caller() {
      if (--pull_->callers == 0) pull_->abandoned.notify_all();
    }

   private:
    std::shared_ptr<Pull> pull_;
  };
  // Protects an incoming image's layers from removal.
  class Lease {
   public:
    Lease(std::shared_ptr<State> state, std::vector<std::string> layers);
    Lease(const Lease&) = delete;
    Lease& operator=(const Lease&) = delete;
    ~Lease();

   private:
    std::shared_ptr<State> state_;
    std::vector<std::string> layers_;
  };

  // A pulled image, with what keeps its layers in place until an index lists them.
  struct FetchedImage {
    PendingImage image;
    UniqueFd cache_hold;
    std::unique_ptr<Lease> lease;
  };

  // Waits for a removal that has already chosen its layers.
  Task<std::unique_ptr<Lease>> lease_layers(std::vector<std::string> layers);
  // For work that grows with the size of an image, which must not occupy the shared threads.
  BlockingPool& layer_threads();
  Task<void> remove_trees(std::vector<std::string> paths);

  // Index edits are serialized. Each modifies a copy, which is written to disk and then adopted.
  using Edit = std::function<Result<void>(ImageIndex&)>;
  Task<Result<void>> update_index(Edit edit);
  // Makes the image visible. Its layers are in place.
  Task<Result<Image>> add_image(PendingImage pending);
  // Removes the layers that no image uses. Unused blobs stay until the next open().
  Task<void> remove_unused_layers();
  Image to_image(const ImageRecord& record, bool is_shared = false) const;
  Task<void> refresh_shared();
  Task<Result<Image>> builtin_image(std::string tag);
  const std::string* builtin_tag(const std::string& ref) const;
  CompressedLayerRetention compressed_layer_retention() const;
  // Whether the layer has to be unpacked: it is absent, or verify_layers() found it damaged.
  bool is_missing(const std::string& id) const;
  // Whether a pull from `reader` may have this node's copy of a layer: it is part of an image from
  // the same repository, or of one that the pull's credential may use.
  bool may_read_layer(const std::string& diff_id, const LayerOrigin& reader) const;
  std::set<std::string> readable_layers(const LayerOrigin& reader) const;  // all those, if intact
  bool must_fetch(const std::string& diff_id, const LayerOrigin& reader) const;
  // Whether a pull from `reader` may find `image` by a manifest's digest, without that manifest.
  bool may_identify(const ImageRecord& image, const LayerOrigin& reader) const;
  // Whether it may also have this node's copy of the configuration.
  bool may_read_configuration(const ImageRecord& image, const LayerOrigin& reader) const;
  Task<void> verify_layers(std::vector<std::string> diff_ids, LayerCheck check);
  void record_unpacked(const NewLayer& layer);

  // In scrub.cpp.
  bool is_scrubbed() const;
  bool has_corrupt_layer(const ImageRecord& image) const;
  bool needs_repair(const ImageRecord& image) const;
  void update_has_damage();
  void record_health(const std::string& layer, bool intact);
  void record_replaced(const std::string& id);  // a layer or a configuration; reports a repair
  Task<void> check_documents();
  Task<void> check_builtins();
  Task<void> restore_locally(ImageRecord image);

  // Without an ImageCache, these do nothing. All but the first require its result to be kept.
  Task<Result<UniqueFd>> hold_cache();
  // Takes the cached layers that `reader` would have to fetch, and is known to have access to.
  // Without a reader, as for an import, it takes all that are missing.
  Task<void> adopt_cached(std::vector<std::string> diff_ids, LayerCheck check,
                          std::optional<LayerOrigin> reader);
  // Waits while another process gets on with this download. The others wait for the result.
  Task<Result<UniqueFd>> claim_download(std::string digest);
  // Records for adopt_cached() that `repository` has sent the layer.
  Task<void> share_layer(std::shared_ptr<Repository> repository, std::string diff_id);
  // Records for fetch_offline() that `repository` has resolved `ref` to this image.
  Task<void> share_name(std::shared_ptr<Repository> repository, ImageReference ref,
                        std::string digest, std::string config);
  // The configuration of that image, if the same credential was used and it has this digest.
  Task<std::optional<std::string>> cached_configuration(std::shared_ptr<Repository> repository,
                                                        ImageReference ref, std::string digest);
  // Like fetch(), but makes no request.
  Task<Result<FetchedImage>> fetch_offline(std::shared_ptr<Repository> repository,
                                           ImageReference ref);
  // Like Repository::manifest(), which it calls unless that repository has sent it before.
  Task<Result<Repository::Manifest>> cached_manifest(std::shared_ptr<Repository> repository,
                                                     std::string digest);

  Task<Result<std::vector<Image>>> import_fd(int fd, std::string name, TagOrigin origin);
  Result<std::unique_ptr<http::Client>> make_http(const RegistrySettings& settings,
                                                  const std::string& registry = "") const;
  // Hold the result while it is in use.
  Result<std::shared_ptr<http::Client>> client_for(const std::string& registry,
                                                   const RegistrySettings& settings);
  Task<void> run_pull(std::string key, Keyring keyring);
  PullProgress progress_of(const Pull& pull) const;
  Result<ImageReference> qualified_name(const std::string& text) const;
  // Adds the image that one of the next two has fetched.
  Task<Result<Image>> pull_and_add(std::shared_ptr<Pull> pull, Keyring keyring);
  Task<Result<FetchedImage>> pull_on_host(std::shared_ptr<Pull> pull, Keyring keyring);
  Task<Result<FetchedImage>> pull_with_mirrors(std::shared_ptr<Pull> pull, Keyring keyring);
  // From the registry itself, or from a mirror of it.
  Task<Result<FetchedImage>> pull_from(std::shared_ptr<Pull> pull, ImageReference ref,
                                       Keyring keyring, std::optional<Mirror> mirror);
  std::vector<Mirror> mirrors_of(const std::string& registry) const;
  // Follows indexes from `manifest`. With a `reader`, stops at an image that it may_identify().
  Task<Result<ImageManifest>> platform_manifest(std::shared_ptr<Repository> repository,
                                                Repository::Manifest manifest,
                                                std::optional<LayerOrigin> reader);
  // From this node if possible, and otherwise from the repository.
  Task<Result<std::string>> configuration(std::shared_ptr<Repository> repository,
                                          ImageReference ref, std::string digest,
                                          LayerOrigin reader);
  Task<Result<FetchedImage>> fetch(std::shared_ptr<Pull> pull,
                                   std::shared_ptr<Repository> repository, ImageReference ref);

  Env env;
  IsolatedCalls imports{env};  // opens archives
  std::uint64_t import_count = 0;
  ImageOptions options;
  ImageDisk disk;
  TaskGroup group;
  bool opened = false;
  bool sets_owners = false;  // can_set_owners()
  ImageIndex index;
  LocalNodeSettings local_node;
  PullHost host;  // empty unless this is a HostPuller's
  SharedImages shared;
  std::map<std::string, std::uint64_t> unpacked;  // sizes of layers not yet in the index
  std::map<std::string, LayerOrigin> origins;     // of those among them that were pulled
  std::set<std::string> damaged;                  // layers
  // The layers and configurations whose content is wrong. Those layers are in `damaged` too.
  std::set<std::string> corrupt;
  std::atomic<bool> has_damage = false;       // an image has one of them
  std::map<std::string, TimePoint> verified;  // when a layer was last found intact
  KeyedMutex verifications{env.executor};     // by layer; repairs by image ID
  Mutex index_mutex{env.executor};
  // Held from the choice of unused layers until they have left layers/. Taken before index_mutex.
  Mutex removal_mutex{env.executor};
  Mutex builtin_mutex{env.executor};
  std::optional<BlockingPool> layer_pool;                        // see layer_threads()
  std::size_t early_unpacks = 0;                                 // EarlyUnpack objects
  std::map<std::string, Builtin> builtins;                       // by full tag
  std::map<std::string, Image> ready_builtins;                   // created, by full tag
  std::map<std::string, std::shared_ptr<Pull>> pulls;            // by reference and keyring
  std::map<std::string, std::shared_ptr<http::Client>> clients;  // by registry
  std::map<std::string, int> leases;                             // by diff id
  KeyedMutex downloads{env.executor};                            // by the name of the part file
  // The bytes so far of the layers that a pull of this or another process is downloading.
  std::map<std::string, std::uint64_t> received;  // by digest, in hexadecimal
  std::function<bool(const std::string&)> in_use;
  PeerLayerFetcher peers;  // may be empty
};

inline Task<void> wait_abandoned(ImageStore::State::Pull* pull) {
  while (pull->callers > 0) co_await pull->abandoned.wait();
}

// Only what waits for a registry is interrupted. The part file stays for the next pull.
template <class T>
Task<Result<T>> while_wanted(std::shared_ptr<ImageStore::State::Pull> pull, Task<Result<T>> task) {
  std::optional<Result<T>> result = co_await race_for(std::move(task), wait_abandoned(pull.get()));
  if (result) co_return std::move(*result);
  pull->interrupted = true;
  co_return Error{Code::canceled, "the image is no longer needed"};
}

}  // namespace skiff::runtime
