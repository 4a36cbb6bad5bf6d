// The image store: content-addressed, on disk, filled by pulls and archive imports.
//
// DATA_DIR/images/
//   index.json      images with their names and layers, replaced atomically by rename(2). Only
//                   this makes an image visible, so an interrupted import or pull leaves only
//                   garbage that open() removes
//   index.json.copy replaces a damaged index.json
//   checksums/ID    the size and checksums of a layer, by which damage is detected
//   blobs/sha256/   unmodified manifests and configurations (not layers)
//   layers/ID/      unpacked layers, usable as overlayfs lowerdirs. ID is a diff ID, or that of a
//                   layer which the store generates for what depends on the layers below
//   ingest/         downloads in progress (resumed by digest) and layers being unpacked
//   packed/         DIFFID.DIGEST: compressed layers as pulled, served to peer nodes; kept for a
//                   week, and only while half of the disk is free
//   builtin/HASH/   the only layer of a built-in image
//   local-node.json on a node of a local cluster; see local_node_settings.hpp
//
// If that file names a cache (image_cache.hpp), the layers, their checksums and those that are
// being unpacked are there instead. On such a node, the host downloads (image_host.hpp), and
// packed/ stays empty.
//
// Use only on the node's strand; hashing, unpacking and file I/O run on other threads.
//
// pull() errors use upstream's wording for ErrImagePull: "not found", "unauthorized"/"pull access
// denied", "connection refused", "no such host". Codes: not_found, unauthorized, unavailable,
// invalid (bad reference or corrupt image).
//
// Sources: OCI image-spec v1.1 (layout, layer whiteouts, config), OCI distribution-spec v1.1, the
// docker reference grammar (distribution/reference), the docker save archive layout.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::api {
class JsonFields;
}
namespace skiff::http {
class ResponseStream;
}

namespace skiff::runtime {

// "host[:port]/path/name:tag@sha256:...". A name whose first component has no dot and no colon and
// is not "localhost" has no host: `registry` is empty.
struct ImageReference {
  std::string registry;    // "localhost:5000", or "" for a short name
  std::string repository;  // "library/busybox"
  std::string tag;         // "latest" when neither tag nor digest was given
  std::string digest;      // "sha256:<64 hex>", or ""

  // Code::invalid, worded `couldn't parse image reference "X": ...` as upstream does.
  static Result<ImageReference> parse(std::string_view text);
  std::string name() const;       // registry/repository
  std::string to_string() const;  // name:tag or name@digest (digest wins)
};

// The part of an image's configuration that decides how a container starts.
struct ImageConfig {
  std::vector<std::string> entrypoint;
  std::vector<std::string> cmd;
  std::vector<std::string> env;  // "NAME=value"
  std::string working_dir;
  std::string user;  // "", "uid", "uid:gid", "name", "name:group"
  std::string stop_signal;
  std::vector<std::string> volumes;
};

// Who may use an image without asking its registry (KEP-2535): every pod, or only those that have
// a credential with which it was pulled.
class ImageAccess {
 public:
  ImageAccess() = default;  // every pod
  // `identities` are as from RegistryAuth::identities(), oldest first.
  static ImageAccess only(std::vector<std::string> identities);

  bool is_restricted() const noexcept { return identities_.has_value(); }
  std::vector<std::string> identities() const {
    return identities_.value_or(std::vector<std::string>());
  }
  bool allows(const std::vector<std::string>& identities) const;
  // Also allows what `other` allows. Keeps the latest 200 identities.
  void extend(const ImageAccess& other);
  void json_fields(api::JsonFields& f);  // the identities, or null

 private:
  std::optional<std::vector<std::string>> identities_;
};

// How a tag came to name its image. One that is given to the same image again keeps the later of
// the two values.
enum class TagOrigin : std::uint8_t {
  pulled,  // for a pod or from a preload list; anything moves it
  host,    // a copy of the image in the host's container engine; anything moves it
  chosen,  // pulled by an administrator, or before a save; the host's image does not move it
  loaded,  // imported or tagged by an administrator, and moved only by one
};

struct Image {
  std::string id;                    // "sha256:..." of the configuration
  std::vector<std::string> tags;     // "localhost:5000/web:1", short names as "busybox:latest"
  std::vector<std::string> digests;  // "localhost:5000/web@sha256:..."
  std::uint64_t size = 0;            // bytes on disk of its layers
  ImageConfig config;
  std::vector<std::string> layers;  // directories, lowest first
  bool pinned = false;              // built in: cannot be removed
  bool replaced = false;            // its last tag has moved to another image
  bool wrong_owners = false;        // pulling it again may give its files their real owners
  bool imported = false;            // it has come from an archive, or was tagged by hand
  bool from_engine = false;         // all its tags have the origin `host`
  // From ImageStore::resolve(), that of the name that was asked for.
  TagOrigin origin = TagOrigin::pulled;
  ImageAccess access;
};

// The reason of a failed pull in which no registry or mirror told which image has the name.
inline constexpr ErrorReason kUnresolvedName{"UnresolvedName"};

// Without the ports and labels, which a container does not need.
void json_fields(api::JsonFields& f, ImageConfig& c);
// As in `skiff image ls` and the node API: without the configuration, layers and access.
void json_fields(api::JsonFields& f, Image& image);

// The free disk bounds the size of a layer.
struct UnpackLimits {
  std::uint64_t layer_bytes = UINT64_MAX;   // unpacked; fuzzers set less
  std::uint64_t document_bytes = 8U << 20;  // a manifest or configuration
  std::uint64_t path_bytes = 4096;
};

struct RegistrySettings {
  bool skip_tls_verify = false;
  std::string ca_file;    // PEM; trusted in addition to the system's CAs
  std::string cert_file;  // PEM client certificate, and its key
  std::string key_file;
  std::string endpoint;  // "https://HOST/PATH" to talk to; "": the registry's own host
  std::string mirrored;  // for a mirror, the registry that it is asked about
};

// A registry mirror.
struct Mirror {
  std::string url;  // "https://HOST/PATH"; "/v2" is appended unless PATH contains it
  // Repository name rewrites for this mirror: an RE2 regular expression and its replacement ("$1").
  std::vector<std::pair<std::string, std::string>> rewrites;
  std::string repository(const std::string& original) const;
};

// Credentials for one registry (or one repository under it).
struct RegistryAuth {
  std::string username;
  std::string password;
  std::string identity_token;  // OAuth2 refresh token
  // The Secret or ServiceAccount that it belongs to, as "KIND:UID". "": the node, and so every pod.
  std::string owner = {};

  // The owner, which outlasts a rotation, and a hash, which is the same for a copy. None if it is
  // the node's.
  std::vector<std::string> identities() const;
};

// Credentials by registry, as pull secrets hold them.
class Keyring {
 public:
  // .dockerconfigjson: {"auths": {"host": {"auth": base64, ...}}}
  // `owner` is as in RegistryAuth.
  Result<void> add_docker_config_json(std::string_view json, const std::string& owner = "");
  // .dockercfg, the older form without "auths".
  Result<void> add_docker_cfg(std::string_view json, const std::string& owner = "");
  void add(std::string registry, RegistryAuth auth);
  void add(const Keyring& others);  // tried after the existing entries
  // Those that match `registry/repository`, the most specific first.
  std::vector<RegistryAuth> find(const ImageReference& ref) const;
  bool empty() const noexcept { return entries_.empty(); }
  std::vector<std::string> identities() const;  // of all entries
  std::string fingerprint() const;              // distinguishes keyrings; reveals nothing
  void json_fields(api::JsonFields& f);         // with the secrets

 private:
  std::multimap<std::string, RegistryAuth> entries_;  // "host[:port][/path]"
};

// Called on any thread, and may block. `path` is a damaged file that is about to be replaced, or
// "".
using DamageReporter = std::function<void(const std::string& path, const std::string& what)>;

struct ImageOptions {
  std::string root;      // DATA_DIR/images
  std::string archives;  // a directory with archives from which damaged layers can be replaced
  DamageReporter report_damage;  // without it, the store does not look for damage by itself
  // The registry for short names. With "" (the default), such images must be present locally.
  // Single-component names get the prefix "library/", per the reference grammar.
  std::string default_registry;
  std::map<std::string, RegistrySettings> registries;  // by "host[:port]", or "*"
  std::map<std::string, std::vector<Mirror>>
      mirrors;                              // same keys, or "*"; tried in order before the registry
  bool only_mirrors = false;                // a registry that has mirrors is not tried
  Keyring keyring;                          // the node's own credentials
  std::string architecture{kArchitecture};  // GOARCH
  UnpackLimits limits;
  // Unpack in a confined child process. It requires a main() that calls unpack_main() (shim.hpp).
  bool confine_unpacking = true;
  std::size_t parallel_layers = 3;
  unsigned compressed_min_free_percent = 50;  // free disk space required to keep layers for peers
};

// Adds the private registry settings (mirrors, rewrites, auth, tls) of a registries.yaml in the
// format of k3s and RKE2. Fails with invalid.
Result<void> read_registries(std::string_view yaml, ImageOptions& options);

// A layer's uncompressed and compressed digests, each as 64 hexadecimal digits.
struct LayerDigests {
  std::string diff_id;
  std::string digest;
};

// Fetches a compressed layer from peer nodes, before the registry is tried. The response starts at
// `offset`, or at the beginning if its status is 200. `image` is the name without a tag. The data
// is verified like data from a registry.
using PeerLayerFetcher = std::function<Task<Result<std::unique_ptr<http::ResponseStream>>>(
    std::string image, LayerDigests layer, std::uint64_t offset)>;

// Progress of a pull, in compressed bytes of the missing layers. `total` is 0 until the manifest
// has been fetched.
struct PullProgress {
  std::string ref;
  std::uint64_t done = 0, total = 0;
};
void json_fields(api::JsonFields& f, PullProgress& pull);

// How layers that are already present are checked for damage.
enum class LayerCheck : std::uint8_t {
  metadata,  // names, types, owners, modes, sizes and modification times
  content,   // also reads every file
};

class ImageStore;

// A node's images: the ImageStore, which documents the calls, or those of a CRI runtime.
class ImageService {
 public:
  virtual ~ImageService() = default;
  virtual Task<Result<Image>> resolve(std::string ref) = 0;
  virtual Task<Result<std::vector<Image>>> list() = 0;
  virtual Task<Result<Image>> pull(std::string ref, Keyring keyring = {},
                                   LayerCheck check = LayerCheck::metadata,
                                   std::string ns = "") = 0;
  virtual Task<Result<void>> remove(std::string ref) = 0;
  virtual void set_in_use(std::function<bool(const std::string& image_id)> in_use) = 0;
  virtual std::uint64_t used_bytes() const noexcept = 0;
  // For what the CRI cannot do: imports, tags and sharing layers. Null with a CRI runtime.
  virtual ImageStore* store() noexcept = 0;
};

class ImageStore final : public ImageService {
 public:
  ImageStore(Env env, ImageOptions options);
  ~ImageStore() override;
  ImageStore(const ImageStore&) = delete;
  ImageStore& operator=(const ImageStore&) = delete;

  // Reads the index and removes crash leftovers in the background. Call once, first.
  Task<Result<void>> open();
  // Cancels pulls in progress and waits for them. Call before destruction.
  Task<void> stop();

  // Registers a permanent image that contains only `executable`, as /skiff. Its layer directory (a
  // hard link, reflink or copy) is created on first use. May be called before or after open(); does
  // no I/O.
  void register_builtin(std::string ref, std::string executable, ImageConfig config);

  // By name, "name@digest", image id or an unambiguous id prefix of at least 6 digits; not_found
  // when it is not here. A short name also finds a local image of that name from any registry's
  // "library/". Layer directories exist when this returns.
  Task<Result<Image>> resolve(std::string ref) override;
  Task<Result<std::vector<Image>>> list() override;

  // Fetches `ref` from its registry, even when a local image has that name. Pulls of the same
  // reference with the same credentials that overlap are one pull. Fetches damaged layers again,
  // and those that the node has only from other repositories and other owners' credentials: naming
  // a layer in a manifest does not prove access to it. Extends the image's access. Its downloads
  // end when all callers are cancelled. A new image with large settings counts against `ns`, the
  // namespace of the first caller.
  Task<Result<Image>> pull(std::string ref, Keyring keyring = {},
                           LayerCheck check = LayerCheck::metadata, std::string ns = "") override;
  // An administrator's pull: also reads all layers, and moves a tag of any origin.
  Task<Result<Image>> pull_chosen(std::string ref);
  // Like pull(), but asks no registry: takes from the cache of a local cluster the image that had
  // this name at its last pull by any cluster. That pull must have needed no credential, or one
  // that this call would use. Fails with not_found.
  Task<Result<Image>> pull_offline(std::string ref, Keyring keyring, std::string ns = "");
  std::vector<PullProgress> pulls() const;

  void set_peers(PeerLayerFetcher peers);
  // Opens a compressed layer to serve to a peer that pulls `image`, a name without a tag. The
  // caller must close the descriptor. Fails with not_found, also for a private layer of another
  // repository.
  Task<Result<int>> open_compressed(LayerDigests layer, std::string image = "");
  // Deletes the compressed layers kept for peers. Called when the disk is nearly full.
  Task<void> remove_compressed();

  // Imports a docker-archive (docker save) or OCI-layout archive: tar, plain or compressed (gzip,
  // zstd, xz, bzip2). `path` "-" is standard input. `name`, when given, overrides the name of the
  // archive's only image. The returned images list only the tags from this import. Checks the
  // content of layers that are already present, and replaces damaged ones.
  Task<Result<std::vector<Image>>> import_archive(std::string path, std::string name = "",
                                                  TagOrigin origin = TagOrigin::loaded);
  // Receives an archive in pieces, in order. `id` is a UUID that the sender has chosen.
  Task<Result<void>> append_upload(std::string id, std::uint64_t offset, std::string piece);
  // Imports that archive, and removes it. open() removes those that were never imported.
  Task<Result<std::vector<Image>>> import_upload(std::string id, std::string name);

  // Reads all files from the disk, slowly, and repairs them. Writes nothing if they are intact.
  // Layers in a cache are not checked.
  Task<void> check_files();
  // False if a layer of the image is known to be damaged. First reads up to 32 MiB of those that
  // were not read in the last minutes.
  Task<bool> is_intact(std::string ref);
  // Whether an image waits for a repair. Thread-safe.
  bool is_damaged() const noexcept;
  // Replaces what is known to be damaged, from a kept download, an archive, a peer or the registry.
  Task<Result<void>> repair(std::string ref, Keyring keyring);
  Task<Result<void>> repair_files();  // all images, with the node's credentials

  Task<Result<void>> tag(std::string ref, std::string new_name);
  // Untags an image. Removing the last name, or removing by ID, deletes the image and its unshared
  // layers. Fails with Code::conflict while `in_use` reports that a container uses it.
  Task<Result<void>> remove(std::string ref) override;
  void set_in_use(std::function<bool(const std::string& image_id)> in_use) override;

  // Bytes used by unpacked layers (the kubelet's image file system figure).
  std::uint64_t used_bytes() const noexcept override;
  ImageStore* store() noexcept override { return this; }

  struct State;  // private to this module

 private:
  std::shared_ptr<State> state_;
};

// Image name normalization, and pattern matching for registry credentials.

// Maps Docker Hub's legacy host name to its usual one; returns any other host unchanged.
std::string canonical_registry(std::string_view host);

// Returns the name as its registry knows it: "nginx" is Docker Hub's "library/nginx". Short names
// are unchanged if `default_registry` is "".
ImageReference normalize_reference(ImageReference name, const std::string& default_registry);

// Matches a name such as "eu.images.example:5000/team/web" against a credential pattern such as
// "*.images.example:5000/team". The hosts must have the same number of labels, each matching; the
// ports must be equal; and the pattern's path must be a prefix of the name's.
bool image_matches(std::string_view pattern, std::string_view name);

// Tells pulled images from imported ones, which no registry can supply again.

// Whether `tag` ("NAME:TAG") came from a registry: a pull also records "NAME@DIGEST" in `digests`.
// A CRI runtime, and an index from before TagOrigin, have no other record of that.
bool is_pulled_tag(const std::string& tag, const auto& digests) {
  const std::string prefix = tag.substr(0, tag.rfind(':')) + "@";
  return std::ranges::any_of(digests, [&](const std::string& d) { return d.starts_with(prefix); });
}

// Whether `image`, which has `tags` and `digests`, can be pulled again under all of its names.
bool is_pulled(const auto& image) {
  const auto pulled = [&](const std::string& tag) { return is_pulled_tag(tag, image.digests); };
  return !image.imported && !image.digests.empty() && std::ranges::all_of(image.tags, pulled);
}

// The USER of an image: "", "user" or "user:group", each part a name or a number (OCI image-spec,
// config.md). Pure.
// The uid that the runtime uses for `image_user`, whatever the image's /etc/passwd says; 0 if no
// user is given. Empty for a user name. The runtime rejects a uid outside 0-4294967294.
// Policy checks must use this function, so that they check the uid that will run.
std::optional<std::int64_t> image_uid(std::string_view image_user);

// An image whose program does nothing until it is stopped. A CRI runtime uses its sandbox image.
inline constexpr const char* kPauseImage = "skiff/pause:latest";

}  // namespace skiff::runtime
