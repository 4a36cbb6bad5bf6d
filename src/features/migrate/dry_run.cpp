#include "import.hpp"

#include <fmt/format.h>

#include <set>

#include "add_ons.hpp"
#include "skiff/features/manifests/preview.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/server/preview.hpp"

namespace skiff::migrate {
namespace {

namespace corev1 = api::corev1;
using api::Value;

constexpr std::size_t kReportWidth = 116;

// Whether objects of this kind run pods or hold their data.
bool is_workload(const api::Object& object) {
  constexpr std::string_view kKinds[] = {"HelmChart", "PersistentVolume", "PersistentVolumeClaim",
                                         "Pod", "ReplicationController"};
  return object.api_version() == "apps/v1" || object.api_version() == "batch/v1" ||
         std::ranges::count(kKinds, object.kind()) != 0;
}

// Adds the names of the members that differ, such as "spec.replicas". Values may be secret.
void add_changed_fields(const Value& before, const Value& after, const std::string& prefix,
                        std::set<std::string>& out) {
  for (const Value* side : {&before, &after}) {
    for (const api::Member& member : side->members()) {
      const std::string_view name = member.name;
      if (before[name] == after[name]) continue;
      const std::string path = prefix + std::string(name);
      if (path == "metadata" || path == "spec") {
        add_changed_fields(before[name], after[name], path + ".", out);
      } else if (path != "metadata.resourceVersion" && path != "metadata.generation") {
        out.insert(path);
      }
    }
  }
}

class WriteReport {
 public:
  void add(const server::StateChange& change) {
    const api::ObjectPtr before = change.before ? registry::object_of(change.before) : nullptr;
    const api::ObjectPtr after = change.after ? registry::object_of(change.after) : nullptr;
    const api::Object& object = after ? *after : *before;
    if (object.kind() == "Event") return add_event(corev1::Event(object.root()));
    Names* names = is_workload(object) ? &workloads_ : &others_;
    std::string action;
    if (!before) {
      action = "create";
    } else if (!after || (after->deleting() && !before->deleting())) {
      action = "delete";
    } else if (before->uid() != after->uid()) {
      action = "replace";
    } else {
      std::set<std::string> fields;
      add_changed_fields(before->root(), after->root(), "", fields);
      if (fields.empty()) return;
      const std::vector<std::string> sorted(fields.begin(), fields.end());
      action = fmt::format("update {} of", join(sorted, ", "));
      if ((*before)["spec"] == (*after)["spec"]) names = &others_;
    }
    (*names)[action + " " + object.kind()].push_back(object.key().to_string());
  }

  std::vector<Plan::Section> sections() const {
    return {{"Other writes when skiff starts", lines_of(others_)},
            {"Warnings when skiff starts", {warnings_.begin(), warnings_.end()}},
            {"Changes to workloads when skiff starts", lines_of(workloads_)}};
  }

 private:
  using Names = std::map<std::string, std::vector<std::string>>;  // by action and kind

  void add_event(corev1::Event event) {
    const auto about = event.involved_object();
    // The copy has no metrics.
    if (event.type() != "Warning" || about.kind() == "HorizontalPodAutoscaler") return;
    const api::NamespacedName key{about.namespace_(), about.name()};
    warnings_.insert(fmt::format("{} {}: {}", about.kind(), key.to_string(), event.message()));
  }

  static std::vector<std::string> lines_of(const Names& groups) {
    std::vector<std::string> out;
    for (const auto& [action, names] : groups) {
      out.push_back(action + " " + names.front());
      for (const std::string& name : std::span(names).subspan(1)) {
        out.back() += ",";
        if (out.back().size() + name.size() > kReportWidth) out.emplace_back("   ");
        out.back() += " " + name;
      }
    }
    return out;
  }

  Names workloads_;
  Names others_;
  std::set<std::string> warnings_;
};

}  // namespace

Result<std::vector<Plan::Section>> preview_writes(const K3sDirectory& k3s, const Plan& plan) {
  server::Preview preview;
  SKIFF_TRY(preview.options, server::parse_server_options(plan.settings.to_flags()));
  preview.options.node.data_dir = k3s.path() + "/server";  // it has the charts in `static`
  preview.records = to_records(plan.objects, 1);
  preview.ca_pem = plan.keys.at("ca.crt") + plan.keys.at("ca-trust.crt");
  preview.make_controller = [&](Env env, registry::Registry& registry) {
    const std::string directory = k3s.path() + "/server/manifests";
    const auto is_packaged = [start = directory.size() + 1](const std::string& path) {
      return is_packaged_file(path.substr(start, path.find('/', start) - start));
    };
    return manifests::make_preview_controller(env, registry, directory, is_packaged);
  };
  log::set_level(log::Level::off);
  SKIFF_TRY(const std::vector<server::StateChange> changes, server::preview_start(preview));
  WriteReport report;
  for (const server::StateChange& change : changes) report.add(change);
  return report.sections();
}

}  // namespace skiff::migrate
