#include "volumes/csi_volumes.hpp"

#include "pod/token.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/base/text.hpp"
#include "skiff/pki/keys.hpp"
#include "volumes/csi_checkpoint.hpp"
#include "volumes/layout.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {
namespace {

using client::resources::kPersistentVolumeClaims;
using client::resources::kSecrets;

const client::Ref kCsiDrivers{"storage.k8s.io", "v1", "csidrivers"};
const client::Ref kAttachments{"storage.k8s.io", "v1", "volumeattachments"};
constexpr Duration kRepublish = 1min;
constexpr Duration kInfeasibleRetry = 5min;
constexpr std::int64_t kResourceExhausted = 8;  // a gRPC status code
constexpr ErrorReason kAttachLimit{"VolumeAttachmentLimitExceeded"};

Strings strings_in(const Value& map) {
  Strings out;
  for (const auto& [key, value] : map.members()) out[std::string(key)] = value.as_string();
  return out;
}

// From then on, the attach/detach controller does not detach the volume.
bool is_attached_and_in_use(const api::Object& node, const std::string& key) {
  const std::string name = "kubernetes.io/csi/" + key;
  const auto status = api::corev1::Node(node.root()).status();
  return std::ranges::count(status.volumes_in_use(), name) > 0 &&
         std::ranges::any_of(status.volumes_attached(),
                             [&](const auto& volume) { return volume.name() == name; });
}

}  // namespace

bool exceeds_attach_limit(const Error& error) { return error.reason == kAttachLimit; }

struct CsiVolumes::Mount {
  ObjectPtr pod;
  CsiCheckpoint record;
  CsiVolume volume;
  bool read_only = false;
  bool attach = true;     // it has to be attached before it can be mounted
  bool pod_info = false;  // the driver wants to know whose it is
  bool republish = false;
  bool limit_can_change = false;  // the driver sets nodeAllocatableUpdatePeriodSeconds
  std::string group_policy = "ReadWriteOnceWithFSType";
  Value token_requests;
  bool tokens_are_secrets = false;  // otherwise in the volume context
  Strings tokens;
  Value stage_secret;
  Value publish_secret;
  Value expand_secret;
  TimePoint next = TimePoint::max();
  // The latest failed expansion, which is retried with a back-off.
  Value failed_size;
  Error expand_error;
  int expand_failures = 0;
  TimePoint expand_after{};

  std::string key() const { return record.key(); }
  std::string place() const { return record.uid + "/" + record.name; }
};

CsiVolumes::CsiVolumes(Env env, client::Client& client, ObjectCache& objects, CsiDrivers& drivers,
                       const Options& options)
    : env_(env),
      client_(client),
      objects_(objects),
      drivers_(drivers),
      options_(options),
      deferred_(env.executor) {
  for (const CsiCheckpoint& r : read_all_csi_records(options_.root_dir)) {
    if (!r.attachment.empty()) in_use_.emplace(r.uid, r.key());
  }
}

std::vector<std::string> CsiVolumes::in_use() const {
  std::set<std::string> names;
  for (const auto& [uid, key] : in_use_) names.insert("kubernetes.io/csi/" + key);
  return {names.begin(), names.end()};
}

Task<void> CsiVolumes::release_unmounted(std::string uid, std::string key) {
  const auto selected = [&](const auto& use) {
    return use.first == uid && (key.empty() || use.second == key);
  };
  if (std::ranges::none_of(in_use_, selected)) co_return;
  auto read = [root = options_.root_dir, uid] { return read_csi_records(root, uid); };
  const std::vector<CsiCheckpoint> records = co_await env_.blocking->run(std::move(read));
  const std::size_t released = std::erase_if(in_use_, [&](const auto& use) {
    return selected(use) && std::ranges::count(records, use.second, &CsiCheckpoint::key) == 0;
  });
  if (released > 0 && report_) co_await report_();
}

void CsiVolumes::place(Mount& mount) const {
  CsiCheckpoint& r = mount.record;
  const std::string root = options_.root_alias.empty() ? options_.root_dir : options_.root_alias;
  const std::string plugins = root + "/plugins/kubernetes.io/csi/";
  if (r.block) {
    r.staging = plugins + "volumeDevices/staging/" + r.name;
    r.target = plugins + "volumeDevices/publish/" + r.name + "/" + r.uid;
    return;
  }
  r.staging = plugins + r.driver + "/" + pki::sha256_hex(r.handle) + "/globalmount";
  r.target = root + "/pods/" + r.uid + "/volumes/kubernetes.io~csi/" + r.name + "/mount";
}

Task<Result<std::string>> CsiVolumes::publish_claim(ObjectPtr pod, std::string name,
                                                    ObjectPtr claim, ObjectPtr volume) {
  const auto known = mounted_.find(pod->uid() + "/" + volume->name());
  if (known != mounted_.end()) {
    const MountPtr mount = known->second;
    SKIFF_CO_CHECK(co_await expand_volume(mount, claim, volume));
    if (mount->next <= env_.clock->now()) co_return co_await publish(mount);
    co_return mount->record.target;
  }
  const Value& spec = (*volume)["spec"];
  const Value& csi = spec["csi"];
  const auto mount = std::make_shared<Mount>();
  mount->pod = pod;
  mount->record.uid = pod->uid();
  mount->record.name = volume->name();
  mount->record.driver = csi["driver"].as_string();
  mount->record.handle = csi["volumeHandle"].as_string();
  mount->record.block = spec["volumeMode"].as_string() == "Block";
  mount->volume.handle = mount->record.handle;
  mount->volume.volume_context = strings_in(csi["volumeAttributes"]);
  CsiUse& use = mount->volume.use;
  use.block = mount->record.block;
  use.fs_type = csi["fsType"].as_string();
  for (const Value& option : spec["mountOptions"].items()) {
    use.mount_options.push_back(option.as_string());
  }
  const auto modes = spec["accessModes"].items();
  if (!modes.empty()) use.access_mode = modes.front().as_string();
  const Value* requested = find_named((*pod)["spec"]["volumes"], name);
  mount->read_only =
      csi["readOnly"].as_bool() ||
      (requested != nullptr && (*requested)["persistentVolumeClaim"]["readOnly"].as_bool());
  mount->stage_secret = csi["nodeStageSecretRef"];
  mount->publish_secret = csi["nodePublishSecretRef"];
  mount->expand_secret = csi["nodeExpandSecretRef"];
  // Watch the PVC, so that the pod is notified of expansion.
  objects_.use(pod->uid(), kPersistentVolumeClaims.at(claim->ns(), claim->name()));
  SKIFF_CO_TRY(std::string target, co_await publish(mount));
  SKIFF_CO_CHECK(co_await expand_volume(mount, claim, volume));
  co_return target;
}

Task<Result<std::string>> CsiVolumes::publish_inline(ObjectPtr pod, std::string name) {
  const auto known = mounted_.find(pod->uid() + "/" + name);
  if (known != mounted_.end()) {
    const MountPtr mount = known->second;
    if (mount->next <= env_.clock->now()) co_return co_await publish(mount);
    co_return mount->record.target;
  }
  const Value& csi = (*find_named((*pod)["spec"]["volumes"], name))["csi"];
  const auto mount = std::make_shared<Mount>();
  mount->pod = pod;
  mount->record.uid = pod->uid();
  mount->record.name = name;
  mount->record.driver = csi["driver"].as_string();
  mount->record.handle = "csi-" + pki::sha256_hex(pod->uid() + "/" + name);
  mount->record.ephemeral = true;
  mount->volume.handle = mount->record.handle;
  mount->volume.volume_context = strings_in(csi["volumeAttributes"]);
  mount->volume.use.fs_type = csi["fsType"].as_string();
  mount->volume.use.access_mode = "ReadWriteOnce";
  mount->read_only = csi["readOnly"].as_bool();
  mount->publish_secret = csi["nodePublishSecretRef"];
  if (mount->publish_secret.is_object()) mount->publish_secret.set("namespace", pod->ns());
  co_return co_await publish(mount);
}

// Reads the CSIDriver object, or uses upstream's defaults if there is none.
Task<Result<void>> CsiVolumes::read_csi_driver(MountPtr mount) {
  const client::Ref ref = kCsiDrivers.at("", mount->record.driver);
  const auto object = co_await client_.get(ref);
  if (!object && object.error().code != Code::not_found) co_return object.error();
  const Value none;
  const Value& spec = object ? (**object)["spec"] : none;
  if (mount->record.ephemeral) {
    const auto modes = spec["volumeLifecycleModes"].items();
    if (std::find(modes.begin(), modes.end(), Value("Ephemeral")) == modes.end()) {
      co_return invalid("volume mode \"Ephemeral\" not supported by driver " +
                        mount->record.driver + " (see its CSIDriver)");
    }
  }
  mount->attach = !mount->record.ephemeral && spec["attachRequired"].as_bool(true);
  mount->pod_info = spec["podInfoOnMount"].as_bool();
  mount->republish = spec["requiresRepublish"].as_bool();
  mount->limit_can_change = spec["nodeAllocatableUpdatePeriodSeconds"].as_int() > 0;
  mount->group_policy = spec["fsGroupPolicy"].as_string_or("ReadWriteOnceWithFSType");
  mount->token_requests = spec["tokenRequests"];
  mount->tokens_are_secrets = spec["serviceAccountTokenInSecrets"].as_bool();
  co_return Result<void>();
}

// Waits for the attachment, which the attach/detach controller requests and the driver's attacher
// completes.
Task<Result<void>> CsiVolumes::attach(MountPtr mount) {
  const CsiCheckpoint& r = mount->record;
  // Report the volume as in use first, so that it is not detached concurrently.
  if (in_use_.emplace(r.uid, mount->key()).second && report_) co_await report_();
  const std::string name = "csi-" + pki::sha256_hex(r.handle + r.driver + options_.node_name);
  mount->record.attachment = name;
  const client::Ref ref = kAttachments.at("", name);
  objects_.use(r.uid, ref);
  // The Node is read first: the controller can list a volume again whose attachment it has deleted.
  const client::Ref node_ref = client::resources::kNodes.at("", options_.node_name);
  SKIFF_CO_TRY(const ObjectPtr node, co_await client_.get(node_ref));
  const auto attachment = co_await client_.get(ref);
  if (!attachment && attachment.error().code != Code::not_found) co_return attachment.error();
  if (!attachment || (*attachment)->deleting() || !(**attachment)["status"]["attached"].as_bool()) {
    if (attachment && mount->limit_can_change &&
        (**attachment)["status"]["attachError"]["errorCode"].as_int() == kResourceExhausted) {
      co_await drivers_.update_allocatable(r.driver);
      co_return make_error(Code::too_many_requests, kAttachLimit,
                           "the node has reached its volume attachment limit");
    }
    const std::string reason =
        attachment ? (**attachment)["status"]["attachError"]["message"].as_string() : "";
    co_return Error{Code::unavailable, "volume " + r.name + " is not attached to this node yet" +
                                           (reason.empty() ? "" : ": " + reason)};
  }
  if (!is_attached_and_in_use(*node, mount->key())) {
    objects_.use(r.uid, node_ref);
    co_return Error{Code::unavailable, "volume " + r.name + " is not attached to this node yet: " +
                                           "waiting for the Node's status to list it"};
  }
  mount->volume.publish_context = strings_in((**attachment)["status"]["attachmentMetadata"]);
  co_return Result<void>();
}

Task<Result<Strings>> CsiVolumes::secrets(Value reference, std::string ns) {
  if (!reference.is_object()) co_return Strings();
  const std::string& own = reference["namespace"].as_string();
  const client::Ref ref = kSecrets.at(own.empty() ? ns : own, reference["name"].as_string());
  SKIFF_CO_TRY(const ObjectPtr secret, co_await client_.get(ref));
  Strings out;
  for (const auto& [key, value] : (*secret)["data"].members()) {
    SKIFF_CO_TRY(out[std::string(key)], base64_decode(value.as_string()));
  }
  co_return out;
}

// KEP-2047: tokens of the pod's account, for drivers that act in its name.
Task<Result<void>> CsiVolumes::add_tokens(MountPtr mount) {
  const ObjectPtr pod = mount->pod;
  Value tokens = Value::object();
  for (const Value& wanted : mount->token_requests.items()) {
    const std::string& audience = wanted["audience"].as_string();
    const std::int64_t seconds = wanted["expirationSeconds"].as_int(3600);
    SKIFF_CO_TRY(const ObjectPtr response,
                 co_await request_token(&client_, pod, audience, seconds));
    const Value& status = (*response)["status"];
    tokens.set(audience, Value::object({{"token", status["token"]},
                                        {"expirationTimestamp", status["expirationTimestamp"]}}));
  }
  Strings& place = mount->tokens_are_secrets ? mount->tokens : mount->volume.volume_context;
  place["csi.storage.k8s.io/serviceAccount.tokens"] = api::to_json(tokens);
  co_return Result<void>();
}

Task<Result<std::string>> CsiVolumes::publish(MountPtr mount) {
  SKIFF_CO_TRY(const auto driver, drivers_.find(mount->record.driver));
  SKIFF_CO_CHECK(co_await read_csi_driver(mount));
  const std::string key = mount->key();
  if (mount->attach) {
    SKIFF_CO_CHECK(co_await attach(mount));
  } else {
    // The CSIDriver may have changed while the pod was waiting for an attachment.
    co_await release_unmounted(mount->record.uid, key);
  }
  place(*mount);
  if (!driver->has_capability(CsiCapability::stage) || mount->record.ephemeral)
    mount->record.staging.clear();
  const KeyedMutex::Lock lock = co_await busy_.lock(key);
  SKIFF_CO_CHECK(co_await this->mount(mount, driver));
  mount->next = mount->republish ? env_.clock->now() + kRepublish : TimePoint::max();
  mounted_[mount->place()] = mount;
  co_return mount->record.target;
}

// Writes the checkpoint first, so that a restarted kubelet can undo what follows.
Task<Result<void>> CsiVolumes::stage(MountPtr mount, std::shared_ptr<CsiDriver> driver) {
  const CsiCheckpoint record = mount->record;
  const std::string& root = options_.root_dir;
  Strings secret;
  if (!record.staging.empty()) {
    SKIFF_CO_TRY(secret, co_await secrets(mount->stage_secret, mount->pod->ns()));
  }
  auto write = [&]() -> Result<bool> {
    const auto earlier = read_csi_records(root, record.uid);
    SKIFF_CHECK(write_csi_record(root, record));
    return std::ranges::count(earlier, record.name, &CsiCheckpoint::name) == 0;
  };
  SKIFF_CO_TRY(const bool first, co_await env_.blocking->run(std::move(write)));
  if (record.staging.empty()) co_return Result<void>();
  Task<Result<void>> staging = driver->stage(mount->volume, record.staging, std::move(secret));
  const Result<void> staged = co_await std::move(staging);
  if (!staged && first && is_final_csi_error(staged.error())) {
    // Nothing was staged, so there is nothing to undo.
    auto remove = [&] {
      return remove_csi_checkpoint(root, record, !csi_volume_used_by_others(root, record));
    };
    SKIFF_CO_CHECK(co_await env_.blocking->run(std::move(remove)));
  }
  co_return staged;
}

Task<Result<void>> CsiVolumes::mount(MountPtr mount, std::shared_ptr<CsiDriver> driver) {
  const ObjectPtr pod = mount->pod;
  const std::int64_t group = fs_group_of(pod->root());
  const bool by_driver = group >= 0 && driver->has_capability(CsiCapability::mount_group);
  if (by_driver) mount->volume.use.mount_group = std::to_string(group);
  if (mount->pod_info) {
    Strings& context = mount->volume.volume_context;
    context["csi.storage.k8s.io/pod.name"] = pod->name();
    context["csi.storage.k8s.io/pod.namespace"] = pod->ns();
    context["csi.storage.k8s.io/pod.uid"] = pod->uid();
    context["csi.storage.k8s.io/serviceAccount.name"] =
        (*pod)["spec"]["serviceAccountName"].as_string();
    context["csi.storage.k8s.io/ephemeral"] = mount->record.ephemeral ? "true" : "false";
  }
  if (!mount->token_requests.empty()) SKIFF_CO_CHECK(co_await add_tokens(mount));
  SKIFF_CO_CHECK(co_await stage(mount, driver));
  const CsiVolume volume = mount->volume;
  const std::string staging = mount->record.staging;
  SKIFF_CO_TRY(Strings secret, co_await secrets(mount->publish_secret, pod->ns()));
  secret.insert(mount->tokens.begin(), mount->tokens.end());
  const std::string target = mount->record.target;
  SKIFF_CO_CHECK(
      co_await driver->publish(volume, staging, target, mount->read_only, std::move(secret)));
  const bool once = volume.use.access_mode.starts_with("ReadWriteOnce");
  const bool by_us =
      mount->group_policy == "File" ||
      (mount->group_policy == "ReadWriteOnceWithFSType" && once && !volume.use.fs_type.empty());
  if (group < 0 || by_driver || !by_us || mount->record.block || mount->read_only) {
    co_return Result<void>();
  }
  const bool always =
      api::corev1::Pod(pod->root()).spec().security_context().fs_group_change_policy() !=
      api::corev1::PodFSGroupChangePolicy::kOnRootMismatch;
  auto own = [target, group, always] { return apply_fs_group(target, group, always); };
  auto owning = ownership_.run(target, kVolumeCallLimit, std::move(own));
  co_return co_await std::move(owning);
}

namespace {

// gRPC's InvalidArgument, OutOfRange and NotFound.
bool is_infeasible(const Error& error) {
  return error.code == Code::bad_request || error.code == Code::invalid ||
         error.code == Code::not_found;
}

}  // namespace

// The PV is larger than the PVC's reported capacity, so have the driver expand the file system.
Task<Result<void>> CsiVolumes::expand_volume(MountPtr mount, ObjectPtr claim, ObjectPtr volume) {
  const Value& wanted = (*volume)["spec"]["capacity"]["storage"];
  const auto size = api::Quantity::parse(wanted.as_string());
  const auto has = api::Quantity::parse((*claim)["status"]["capacity"]["storage"].as_string());
  if (!size || !has || !(*has < *size)) co_return Result<void>();
  SKIFF_CO_TRY(const auto driver, drivers_.find(mount->record.driver));
  if (!driver->has_capability(CsiCapability::expand)) {
    Task<Result<void>> reporting = report_expansion(claim, "", "", wanted);
    co_return co_await std::move(reporting);
  }
  const bool repeats = mount->failed_size == wanted;
  if (!repeats) {
    mount->expand_failures = 0;
    Task<Result<void>> reporting = report_expansion(claim, "NodeResizeInProgress", "", Value());
    SKIFF_CO_CHECK(co_await std::move(reporting));
  }
  if (!repeats || env_.clock->now() >= mount->expand_after) {
    SKIFF_CO_TRY(Strings secret, co_await secrets(mount->expand_secret, claim->ns()));
    auto expanding = driver->expand(mount->volume, mount->record.staging, mount->record.target,
                                    size->value(), std::move(secret));
    const Result<std::int64_t> grown = co_await std::move(expanding);
    if (grown) {
      Task<Result<void>> reporting = report_expansion(claim, "", "", wanted);
      co_return co_await std::move(reporting);
    }
    mount->failed_size = wanted;
    mount->expand_error = grown.error();
    mount->expand_after = env_.clock->now() + (is_infeasible(grown.error())
                                                   ? kInfeasibleRetry
                                                   : set_up_retry_delay(mount->expand_failures++));
  }
  // The resizer applies a changed request only to an infeasible expansion, and may set the state
  // back to pending at any time. So the failure is also reported between attempts.
  const Error error = annotate(mount->expand_error, "NodeExpandVolume failed");
  const bool final = is_final_csi_error(mount->expand_error);
  const auto requested =
      api::Quantity::parse((*claim)["spec"]["resources"]["requests"]["storage"].as_string());
  const bool withdrawn = final && requested && *requested < *size;
  const std::string state = is_infeasible(mount->expand_error) || withdrawn
                                ? "NodeResizeInfeasible"
                                : "NodeResizeInProgress";
  const std::string& shown = (*claim)["status"]["allocatedResourceStatuses"]["storage"].as_string();
  std::string message = final ? error.message : "";
  const Value& condition = api::find_condition((*claim)["status"], "NodeResizeError");
  const bool outdated = shown != state || condition["message"].as_string() != message;
  if (!repeats || (outdated && !shown.starts_with("Controller"))) {
    Task<Result<void>> reporting = report_expansion(claim, state, std::move(message), wanted);
    SKIFF_CO_CHECK(co_await std::move(reporting));
  }
  co_return error;
}

Task<Result<void>> CsiVolumes::report_expansion(ObjectPtr claim, std::string state,
                                                std::string error, Value capacity) {
  Value conditions = Value::array();
  for (const Value& c : (*claim)["status"]["conditions"].items()) {
    const std::string& type = c["type"].as_string();
    const bool pending = type == "FileSystemResizePending" || type == "Resizing";
    if (type != "NodeResizeError" && !(pending && state.empty())) conditions.push_back(c);
  }
  if (!error.empty()) {
    Value failed = Value::object({{"type", "NodeResizeError"}, {"status", "True"}});
    failed.set("message", error);
    failed.set("lastTransitionTime", format_time(env_.clock->wall()));
    conditions.push_back(std::move(failed));
  }
  Value patch = Value::object();
  Value& status = patch.member("status");
  status.set("conditions", std::move(conditions));
  status.set("allocatedResourceStatuses", Value());
  if (state.empty()) {
    status.member("capacity").set("storage", std::move(capacity));
  } else {
    status.set("allocatedResourceStatuses", Value::object({{"storage", state}}));
  }
  const client::Ref ref = kPersistentVolumeClaims.at(claim->key()).sub("status");
  const auto written = co_await client_.patch(ref, api::PatchType::merge, std::move(patch));
  co_return written ? Result<void>() : written.error();
}

Task<std::optional<DiskUsage>> CsiVolumes::usage(std::string uid, std::string target) {
  MountPtr mount;
  for (auto it = mounted_.lower_bound(uid + "/");
       it != mounted_.end() && it->second->record.uid == uid; ++it) {
    if (it->second->record.target == target) mount = it->second;
  }
  if (!mount) co_return std::nullopt;
  const auto driver = drivers_.find(mount->record.driver);
  if (!driver || !(*driver)->has_capability(CsiCapability::stats)) co_return DiskUsage();
  auto reading = (*driver)->volume_stats(mount->record.handle, mount->record.staging, target);
  const Result<DiskUsage> stats = co_await std::move(reading);
  co_return stats ? *stats : DiskUsage();
}

// Passes the staged volume from the pod to a checkpoint of its own. After a restart, that is torn
// down like the volumes of any other pod that no longer exists.
Task<Result<void>> CsiVolumes::defer_unstage(CsiCheckpoint record) {
  record.uid = "unstage-" + pki::sha256_hex(record.key()).substr(0, 32);
  record.target.clear();
  auto write = [&] { return write_csi_record(options_.root_dir, record); };
  SKIFF_CO_CHECK(co_await env_.blocking->run(std::move(write)));
  if (!record.attachment.empty()) in_use_.emplace(record.uid, record.key());
  unstaging_.insert(record.uid);
  deferred_.notify_all();
  co_return Result<void>();
}

Task<void> CsiVolumes::run() {
  for (int failures = 0;; ++failures) {
    for (; unstaging_.empty(); failures = 0) co_await deferred_.wait();
    co_await env_.clock->sleep_for(set_up_retry_delay(failures));
    const std::set<std::string> owners = std::exchange(unstaging_, {});
    for (const std::string& owner : owners) {
      const Result<void> done = co_await unpublish_all(owner);
      if (done) continue;
      log::warn("kubelet", "failed to unstage a CSI volume", {{"error", done.error()}});
      unstaging_.insert(owner);
    }
  }
}

Task<Result<void>> CsiVolumes::unpublish_all(std::string uid) {
  auto read = [root = options_.root_dir, uid] { return read_csi_records(root, uid); };
  const std::vector<CsiCheckpoint> records = co_await env_.blocking->run(std::move(read));
  Result<void> result;
  for (const CsiCheckpoint& record : records) {
    const auto mount = std::make_shared<Mount>();
    mount->record = record;
    const Result<void> undone = co_await unpublish(mount);
    if (!undone) result = undone;  // the others are undone all the same
  }
  const std::string all_volumes;
  co_await release_unmounted(uid, all_volumes);
  co_return result;
}

Task<Result<void>> CsiVolumes::unpublish(MountPtr mount) {
  const std::string key = mount->key();
  const KeyedMutex::Lock lock = co_await busy_.lock(key);
  const Result<void> undone = co_await undo(mount);
  if (!undone) {
    co_return annotate(undone.error(),
                       "UnmountVolume.TearDown failed for volume \"" + mount->record.name + "\" ");
  }
  mounted_.erase(mount->place());
  co_return Result<void>();
}

Task<Result<void>> CsiVolumes::undo(MountPtr mount) {
  const CsiCheckpoint record = mount->record;
  SKIFF_CO_TRY(const auto driver, drivers_.find(record.driver));
  const bool published = !record.target.empty();
  if (published) SKIFF_CO_CHECK(co_await driver->unpublish(record.handle, record.target));
  auto scan = [root = options_.root_dir, record] {
    return csi_volume_used_by_others(root, record);
  };
  bool others = co_await env_.blocking->run(std::move(scan));
  if (!record.staging.empty() && !others) {
    const Result<void> unstaged = co_await driver->unstage(record.handle, record.staging);
    if (!unstaged && !published) co_return unstaged;
    if (!unstaged) SKIFF_CO_CHECK(co_await defer_unstage(record));
    others = !unstaged;
  }
  auto remove = [root = options_.root_dir, record, others] {
    return remove_csi_checkpoint(root, record, !others);
  };
  co_return co_await env_.blocking->run(std::move(remove));
}

TimePoint CsiVolumes::renewal(const std::string& uid) const {
  TimePoint soonest = TimePoint::max();
  for (auto it = mounted_.lower_bound(uid + "/"); it != mounted_.end(); ++it) {
    if (!it->first.starts_with(uid + "/")) break;
    soonest = std::min(soonest, it->second->next);
  }
  return soonest;
}

bool CsiVolumes::holds(const std::string& uid) const {
  return !read_csi_records(options_.root_dir, uid).empty();
}

}  // namespace skiff::kubelet
