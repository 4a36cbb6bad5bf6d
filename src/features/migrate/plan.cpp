#include "plan.hpp"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <set>

#include "add_ons.hpp"
#include "skiff/api/config_formats.hpp"
#include "skiff/api/emulation.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/api/wellknown/volume_path.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/server/options.hpp"
#include "volumes.hpp"

namespace skiff::migrate {
namespace {

namespace corev1 = api::corev1;

constexpr const char* kK3sRegistries = "/etc/rancher/k3s/registries.yaml";

void add_section(Plan& plan, std::string heading, std::vector<std::string> lines) {
  if (!lines.empty()) plan.report.push_back({std::move(heading), std::move(lines)});
}

Result<std::string> datastore_path(const Request& request, const K3sDirectory& k3s) {
  if (!request.datastore.empty()) return request.datastore;
  // A database beside an etcd member is from before the conversion to etcd.
  if (k3s.has("server/db/etcd/member")) {
    return bad_request(
        "this server uses etcd; run \"k3s etcd-snapshot save\", and pass that file as --datastore");
  }
  const std::string remedy =
      "pass a snapshot of its etcd as --datastore. MySQL and PostgreSQL cannot be imported";
  const std::string path = k3s.path() + "/server/db/state.db";
  const std::optional<WallTime> written = last_write(path);
  if (!written) return bad_request("this server has no database of its own; " + remedy);
  // k3s leaves the file in place when it is given --datastore-endpoint.
  if (const std::optional<WallTime> started = k3s.last_start(); started && *started > *written) {
    return bad_request("k3s last started at " + format_time(*started) + ", but has not written " +
                       path + " since " + format_time(*written) +
                       ". If that file is current, pass it as --datastore. If k3s has moved to "
                       "another datastore, " +
                       remedy);
  }
  return path;
}

Result<Decryption> load_decryption(const Request& request, const K3sDirectory& k3s) {
  constexpr const char* kK3sConfig = "server/cred/encryption-config.json";
  std::string path = request.encryption_config;
  if (path.empty() && !k3s.has(kK3sConfig)) return Decryption();
  if (path.empty()) path = k3s.path() + "/" + kK3sConfig;
  SKIFF_TRY(const api::Value configuration, api::read_config_file(path, api::encryption_format()));
  return annotate(Decryption::from_configuration(configuration), path);
}

// The views are valid until `objects` changes.
std::vector<corev1::Node> nodes_of(const std::vector<Object>& objects) {
  std::vector<corev1::Node> out;
  for (const Object& object : objects) {
    if (object.is<corev1::Node>()) out.emplace_back(object.document);
  }
  return out;
}

// The release of the newest kubelet, if there is one.
Result<std::optional<api::Release>> find_release(const Datastore& datastore,
                                                 const Decryption& decryption) {
  const std::string prefix = std::string(kRegistryPrefix) + "minions/";
  Datastore nodes;
  for (const auto& [key, value] : datastore.values) {
    if (key.starts_with(prefix)) nodes.values.emplace(key, value);
  }
  SKIFF_TRY(const DecodedObjects decoded, decode_objects(std::move(nodes), decryption));
  std::optional<api::Release> newest;
  for (const corev1::Node node : nodes_of(decoded.objects)) {
    const auto release = api::release_of(node.status().node_info().kubelet_version());
    if (release && (!newest || *release > *newest)) newest = *release;
  }
  return newest;
}

// Protobuf does not name fields, so those of a later release would be dropped unnoticed.
Result<void> emulate_at_least(api::Release release) {
  if (release > api::kNewestRelease) {
    return bad_request("k3s runs Kubernetes " + release.text() + "; clusters newer than " +
                       api::kNewestRelease.text() + " cannot be imported");
  }
  return api::emulate({std::max(release, api::kDefaultRelease)});
}

// Returns a view of null if this server runs no kubelet.
Result<corev1::Node> find_own_node(const std::vector<corev1::Node>& nodes,
                                   const std::string& name) {
  if (name.empty()) return api::absent<corev1::Node>();
  std::vector<std::string> names;
  for (const corev1::Node node : nodes) {
    if (node.name() == name) return node;
    names.push_back(node.name());
  }
  return bad_request("the cluster has no node named " + name +
                     "; set --node-name to one of: " + join(names, ", "));
}

void add_node_settings(const Request& request, Settings& settings) {
  if (request.data_dir != cmdutil::default_data_dir())
    settings.values["data-dir"] = request.data_dir;
  if (::access(kK3sRegistries, F_OK) == 0) settings.values.emplace("registries", kK3sRegistries);
}

Result<void> plan_own_node(Plan& plan) {
  const std::vector<corev1::Node> nodes = nodes_of(plan.objects);
  SKIFF_TRY(const corev1::Node own, find_own_node(nodes, plan.node_name));
  plan.settings = translate_flags(k3s_flags_of(own));
  if (!own.annotations().contains("k3s.io/node-args")) {
    plan.settings.not_carried.emplace_back("all of them: k3s has not recorded this server's flags");
  }
  // k3s always tunnels by default, so the network may drop pod traffic that is routed directly.
  if (nodes.size() > 1) plan.settings.values.emplace("pod-network", "vxlan");
  return {};
}

// "NAME (server), with FLAGS". A server repeats what the import has decided for the whole cluster.
std::string describe_other_node(corev1::Node node, const Settings& cluster) {
  Settings settings = translate_flags(k3s_flags_of(node));
  const bool is_server = runs_k3s_server(node);
  for (const char* name : {"disable", "pod-network", "service-cidr"}) {
    const auto value = cluster.values.find(name);
    if (is_server && value != cluster.values.end()) settings.values[name] = value->second;
  }
  const std::string flags = join(settings.to_flags(), " ");
  return node.name() + (is_server ? " (server)" : "") + (flags.empty() ? "" : ", with " + flags);
}

void plan_other_nodes(Plan& plan) {
  std::vector<std::string> others;
  for (const corev1::Node node : nodes_of(plan.objects)) {
    if (node.name() == plan.node_name) continue;
    others.push_back(describe_other_node(node, plan.settings));
    K3sFlags flags = k3s_flags_of(node);
    for (const char* for_joining : {"server", "url", "token", "token-file"})
      flags.erase(for_joining);
    for (const std::string& flag : translate_flags(flags).not_carried) {
      plan.settings.not_carried.push_back(flag + " (Node " + node.name() + ")");
    }
  }
  add_section(plan, "Other nodes. On each, run skiff migrate --node-only, and join it",
              std::move(others));
}

// The ranges are also known if the flags are not.
void add_service_ranges(Plan& plan) {
  using api::networkingv1::ServiceCIDR;
  for (const Object& object : plan.objects) {
    if (!object.is<ServiceCIDR>() || object.view().name() != "kubernetes") continue;
    const std::string ranges =
        join(api::to_vector(ServiceCIDR(object.document).spec().cidrs()), ",");
    if (ranges != daemon::ClusterSettings().service_cidr.to_string())
      plan.settings.values["service-cidr"] = ranges;
  }
}

void plan_volumes(const Request& request, Plan& plan) {
  Volumes volumes = adopt_volumes(plan.objects, request.data_dir + "/storage");
  std::vector<std::string> missing;
  std::map<std::string, std::string> found;
  for (const Volumes::Copied& volume : volumes.copied) {
    if (volume.node != plan.node_name) continue;
    if (!plan.volumes.contains(volume.name)) missing.push_back(volume.name);
    found.insert(plan.volumes.extract(volume.name));
  }
  std::vector<std::string> unused;
  for (const auto& [volume, entry] : plan.volumes) unused.push_back(entry);
  plan.volumes = std::move(found);
  add_section(plan, "Volumes whose data is missing. Their pods will not start", std::move(missing));
  add_section(plan, "Directories that are not copied, because no volume of this node has them",
              std::move(unused));
  add_section(plan, "Volumes that are used where they are, and that skiff will never delete",
              std::move(volumes.in_place));
}

void plan_add_ons(const Request& request, const K3sDirectory& k3s, Plan& plan) {
  AddOns add_ons = remove_add_ons(plan.objects);
  add_section(plan, "Add-ons that skiff's built-in components replace", std::move(add_ons.removed));
  add_section(plan, "Ingresses that get the class traefik. Other controllers will ignore them",
              std::move(add_ons.given_traefik_class));
  // A .skip file keeps k3s from deploying an add-on, as --disable does.
  for (const std::string name : {"coredns", "local-storage", "traefik"}) {
    if (add_ons.deployed.contains(name) || !k3s.has("server/manifests/" + name + ".yaml.skip"))
      continue;
    K3sFlags flags;
    flags.emplace("disable", name);
    plan.settings.append("disable", translate_flags(flags).values.at("disable"));
  }
  add_section(plan,
              "Permissions that are kept. Whoever can run pods in the chart's namespace has them",
              adopt_releases(plan.objects, k3s.path() + "/server/static"));
  std::vector<std::string> notes;
  if (!add_ons.traefik_kept_for.empty()) {
    plan.settings.append("disable", "ingress");
    notes.push_back("Traefik stays in place of the built-in Ingress controller, because of " +
                    add_ons.traefik_kept_for + ". Manage its release with helm");
  }
  if (add_ons.has_custom_dns) {
    notes.emplace_back("the ConfigMap coredns-custom has no effect on the built-in DNS server");
  }
  add_section(plan, "Add-ons that need your attention", std::move(notes));
  if (add_ons.deployed.contains("local-storage")) {
    plan_volumes(request, plan);
  } else {
    plan.volumes.clear();  // they belong to a provisioner that the user has installed
  }
}

Result<void> plan_cluster(const Request& request, const K3sDirectory& k3s, Writer writer,
                          Plan& plan) {
  SKIFF_TRY(plan.keys, k3s.read_keys());
  SKIFF_TRY(const Decryption decryption, load_decryption(request, k3s));
  SKIFF_TRY(const std::string path, datastore_path(request, k3s));
  SKIFF_TRY(Datastore datastore, read_datastore(path, writer));
  add_section(plan, "Datastore. Later changes are not imported",
              {path + ", last written at " + format_time(last_write(path).value_or(WallTime()))});
  plan.revision = datastore.revision;
  SKIFF_TRY(plan.k3s_release, find_release(datastore, decryption));
  if (plan.k3s_release) SKIFF_CHECK(emulate_at_least(*plan.k3s_release));
  SKIFF_TRY(DecodedObjects decoded, decode_objects(std::move(datastore), decryption));
  plan.objects = std::move(decoded.objects);
  plan.unsupported = decoded.unsupported.size();
  SKIFF_CHECK(plan_own_node(plan));
  add_service_ranges(plan);
  plan_add_ons(request, k3s, plan);
  plan_other_nodes(plan);
  add_section(plan, "Objects that cannot be imported", std::move(decoded.unsupported));
  return {};
}

// The paths that stay in use, in the directories that k3s' uninstall script deletes.
std::vector<std::string> find_paths_in_k3s(const Plan& plan, const K3sDirectory& k3s) {
  std::set<std::string> directories{k3s.path() + "/", data_dir_of({}), "/etc/rancher/k3s/"};
  for (const corev1::Node node : nodes_of(plan.objects)) {
    directories.insert(data_dir_of(k3s_flags_of(node)));
  }
  std::vector<std::string> out;
  const auto add = [&](const std::string& path, const std::string& user) {
    const std::string normal = std::filesystem::path(path + "/").lexically_normal();
    const auto contains = [&](const std::string& d) { return normal.starts_with(d); };
    if (std::ranges::any_of(directories, contains)) out.push_back(path + " (" + user + ")");
  };
  for (const auto& [name, value] : plan.settings.values) add(value, "--" + name);
  for (const Object& object : plan.objects) {
    if (object.is<corev1::PersistentVolume>()) {
      add(wellknown::volume_path(corev1::PersistentVolume(object.document).spec()),
          object.to_string());
    } else if (object.is<corev1::Pod>()) {
      for (const auto volume : corev1::Pod(object.document).spec().volumes()) {
        add(volume.host_path().path(), object.to_string());
      }
    } else if (object.is<corev1::Node>() && object.view().name() != plan.node_name) {
      const Settings settings = translate_flags(k3s_flags_of(corev1::Node(object.document)));
      for (const auto& [name, value] : settings.values) add(value, object.to_string());
    }
  }
  return out;
}

std::vector<std::string> find_host_problems(const Plan& plan) {
  std::vector<std::string> out;
  std::error_code ec;
  if (std::filesystem::is_directory(std::filesystem::symlink_status("/var/lib/kubelet", ec))) {
    out.emplace_back(
        "rename /var/lib/kubelet, or CSI drivers and device plugins will not find skiff");
  }
  for (const std::string service : {"k3s", "k3s-agent"}) {
    if (::access(("/etc/systemd/system/multi-user.target.wants/" + service + ".service").c_str(),
                 F_OK) == 0) {
      out.push_back("run systemctl disable " + service + ", or both will start at the next boot");
    }
  }
  if (const auto options = server::parse_server_options(plan.settings.to_flags()); !options) {
    out.push_back("correct the settings: " + options.error().message);
  }
  return out;
}

}  // namespace

Result<Plan> make_plan(const Request& request, const K3sDirectory& k3s, Writer writer) {
  Plan plan;
  plan.node_name = request.node_name.empty() ? k3s.node_name() : request.node_name;
  SKIFF_TRY(plan.volumes, k3s.list_volumes());
  if (plan.node_name.empty() && (request.node_only || !plan.volumes.empty())) {
    return bad_request("failed to find the name of this node in " + k3s.path() +
                       "/agent; set --node-name");
  }
  if (request.node_only) {
    SKIFF_TRY(plan.keys, k3s.read_node_keys());
  } else {
    SKIFF_CHECK(plan_cluster(request, k3s, writer, plan));
  }
  add_node_settings(request, plan.settings);
  std::vector<std::string> copied;
  for (const auto& [volume, entry] : plan.volumes) copied.push_back(entry);
  add_section(plan, "Volumes that are copied to " + request.data_dir + "/storage",
              std::move(copied));
  add_section(plan, "Settings for skiff", plan.settings.to_flags());
  add_section(plan, "Settings of k3s that are not carried over", plan.settings.not_carried);
  add_section(plan, "Before you start skiff", find_host_problems(plan));
  add_section(
      plan,
      "Before you uninstall k3s, which deletes these paths, move them and change what uses them",
      find_paths_in_k3s(plan, k3s));
  return plan;
}

}  // namespace skiff::migrate
