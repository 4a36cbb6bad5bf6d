// The ImageService over the CRI.

#include "skiff/node/runtime/images.hpp"
#include "cri/files.hpp"
#include "remote/client.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/record.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/node/runtime/remote.hpp"

namespace skiff::runtime::remote {
namespace {

// Stored as true if every pod may use the image, and else as the list of identities that may.
struct StoredAccess {
  ImageAccess access = ImageAccess::only({});

  void json_fields(api::JsonFields& f) {
    if (f.reading() && f.in().as_bool()) access = ImageAccess();
    if (!access.is_restricted()) return f.visit(true);
    std::vector<std::string> identities = access.identities();
    f.visit(identities);
    if (f.reading()) access = ImageAccess::only(std::move(identities));
  }
};

struct AccessRecords {
  std::map<std::string, StoredAccess> images;  // by ID
  std::map<std::string, bool> repositories;    // those that were pulled from with credentials

  void json_fields(api::JsonFields& f) {
    f.omit_empty("images", images);
    f.omit_empty("repositories", repositories);
  }
};

using ImageStatusResponse = grpc::Wrapper<std::optional<v1::Image>>;

std::string image_request(const std::string& ref) { return grpc::encode(v1::ImageRequest{ref}); }

// A runtime lets every pod use every image, so skiff records who has pulled which (KEP-2535).
// A repository is recorded before the first pull with a pod's credentials. Its images without a
// record, as after a crash, are denied to all pods until they are pulled again.
class RemoteImages final : public ImageService {
 public:
  RemoteImages(Env env, const std::string& socket, std::string default_registry, std::string path,
               AccessRecords records)
      : env_(env),
        client_(env, socket),
        default_registry_(std::move(default_registry)),
        path_(std::move(path)),
        records_(std::move(records)),
        saving_(env.executor) {}

  Task<Result<Image>> resolve(std::string ref) override {
    if (ref == kPauseImage) co_return Image();  // without an ID, it is the sandbox's image
    const auto name = ImageReference::parse(ref);
    const bool is_id = ref.starts_with("sha256:") ||
                       ref.find_first_not_of("0123456789abcdef") == std::string::npos;
    const std::string full =
        name && !is_id ? normalize_reference(*name, default_registry_).to_string() : ref;
    SKIFF_CO_TRY(const auto reply, co_await client_.query<ImageStatusResponse>(
                                       "ImageService/ImageStatus", image_request(full)));
    if (!reply.value) co_return Error{Code::not_found, "image \"" + ref + "\" not found"};
    co_return decode(*reply.value);
  }

  Task<Result<std::vector<Image>>> list() override {
    const std::string empty_request;
    SKIFF_CO_TRY(const auto reply, co_await client_.query<grpc::ListOf<v1::Image>>(
                                       "ImageService/ListImages", empty_request, 5s));
    std::vector<Image> out;
    used_bytes_ = 0;
    for (const auto& image : reply.value) used_bytes_ += out.emplace_back(decode(image)).size;
    std::ranges::sort(out, {}, &Image::id);
    co_return out;
  }

  Task<Result<Image>> pull(std::string ref, Keyring keyring, LayerCheck /*check*/,
                           std::string /*ns*/) override {
    SKIFF_CO_TRY(const ImageReference given, ImageReference::parse(ref));
    const ImageReference name = normalize_reference(given, default_registry_);
    if (name.registry.empty())
      co_return Error{Code::not_found, "image \"" + ref + "\" not found, and it names no registry"};
    std::vector<RegistryAuth> candidates = keyring.find(name);
    if (candidates.empty()) candidates.emplace_back();
    Result<Image> image = Image();
    for (const RegistryAuth& auth : candidates) {
      image = co_await pull_with(name, auth);
      if (image) break;
    }
    co_return image;
  }

  Task<Result<void>> remove(std::string ref) override {
    SKIFF_CO_TRY(const Image image, co_await resolve(ref));
    if (in_use_ && in_use_(image.id))
      co_return Error{Code::conflict, "image \"" + ref + "\" is in use by a container"};
    SKIFF_CO_TRY(const std::string sandbox_image, co_await sandbox_image_id());
    if (image.pinned || image.id == sandbox_image)
      co_return Error{Code::conflict, "image \"" + ref + "\" is needed by the container runtime"};
    if (image.tags.size() > 1 && ref != image.id) {
      co_return Error{Code::conflict, "the CRI cannot remove just one name of \"" + ref +
                                          "\"; to remove all of them, name " + image.id};
    }
    SKIFF_CO_CHECK(co_await client_.call("ImageService/RemoveImage", image_request(image.id)));
    if (records_.images.erase(image.id) == 0) co_return Result<void>();
    co_return co_await save();
  }

  void set_in_use(std::function<bool(const std::string&)> in_use) override {
    in_use_ = std::move(in_use);
  }
  std::uint64_t used_bytes() const noexcept override { return used_bytes_; }
  ImageStore* store() noexcept override { return nullptr; }

 private:
  // containerd before 1.6.22 does not pin it, and a node without its registry cannot get it back.
  Task<Result<std::string>> sandbox_image_id() {
    const std::string no_sandbox;
    SKIFF_CO_TRY(const api::Value config, co_await client_.details(no_sandbox, "config"));
    const std::string name = config["sandboxImage"].as_string();
    if (name.empty()) co_return std::string();
    SKIFF_CO_TRY(const auto reply, co_await client_.query<ImageStatusResponse>(
                                       "ImageService/ImageStatus", image_request(name)));
    co_return reply.value ? reply.value->id : "";
  }

  Image decode(const v1::Image& message) const {
    Image image = message;
    if (message.uid) image.config.user = fmt::to_string(message.uid->value);
    image.access = access_of(image);
    return image;
  }

  ImageAccess access_of(const Image& image) const {
    if (records_.images.contains(image.id)) return records_.images.at(image.id).access;
    for (const auto* names : {&image.tags, &image.digests}) {
      for (const std::string& text : *names) {
        const auto name = ImageReference::parse(text);
        if (name && records_.repositories.contains(name->name())) return ImageAccess::only({});
      }
    }
    return {};
  }

  Task<Result<Image>> pull_with(ImageReference name, RegistryAuth auth) {
    const std::string ref = name.to_string();
    const std::vector<std::string> identities = auth.identities();
    const Result<Image> before = co_await resolve(ref);
    // What is open to every pod stays so, whoever has credentials for its repository.
    if (!identities.empty() && !records_.repositories.contains(name.name())) {
      SKIFF_CO_TRY(const std::vector<Image> present, co_await list());
      for (const Image& image : present) record(image.id, image.access);
      records_.repositories[name.name()] = true;
      SKIFF_CO_CHECK(co_await save());
    }
    v1::ImageRequest request{ref};
    if (!grpc::encode(auth).empty()) request.auth = auth;
    SKIFF_CO_TRY(const auto pulled, co_await client_.query<grpc::StringValue>(
                                        "ImageService/PullImage", grpc::encode(request), 24h));
    SKIFF_CO_TRY(Image image, co_await resolve(pulled.value));
    if (identities.empty() && !image.access.is_restricted()) co_return image;
    if (before && before->id == image.id && !before->access.is_restricted()) image.access = {};
    image.access.extend(identities.empty() ? ImageAccess() : ImageAccess::only(identities));
    record(image.id, image.access);
    SKIFF_CO_CHECK(co_await save());
    co_return image;
  }

  void record(const std::string& id, const ImageAccess& access) {
    records_.images[id].access = access;
  }

  Task<Result<void>> save() {
    const Mutex::Lock lock = co_await saving_.lock();
    co_return co_await env_.blocking->run([path = path_, text = api::record_json(records_)] {
      return files::write_private(path, text);
    });
  }

  Env env_;
  Client client_;
  std::string default_registry_;
  std::string path_;
  AccessRecords records_;
  Mutex saving_;
  std::function<bool(const std::string&)> in_use_;
  std::uint64_t used_bytes_ = 0;  // as of the last list()
};

}  // namespace
}  // namespace skiff::runtime::remote

namespace skiff::runtime {

Result<std::unique_ptr<ImageService>> make_remote_images(Env env, const RemoteOptions& options,
                                                         std::string default_registry) {
  SKIFF_CHECK(make_directories(options.data_dir, 0711));
  const std::string path = options.data_dir + "/cri-image-access.json";
  const Result<std::string> text = files::read(path, 64U << 20U);
  Result<remote::AccessRecords> records = remote::AccessRecords();
  if (text) records = api::parse_record<remote::AccessRecords>(*text);
  if (!text && text.error().code != Code::not_found) records = text.error();
  if (!records) return annotate(records.error(), "failed to read " + path);
  return std::unique_ptr<ImageService>(std::make_unique<remote::RemoteImages>(
      env, options.socket, std::move(default_registry), path, std::move(*records)));
}

}  // namespace skiff::runtime
