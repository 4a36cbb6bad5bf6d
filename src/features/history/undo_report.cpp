#include "undo_report.hpp"

#include "diff.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/lib/base/print.hpp"

namespace skiff::history {

using api::Value;

void report_step(const RestoreStep& step, bool dry_run, UndoReport* report) {
  const char* verb = step.type == RestoreStep::Type::create   ? "recreated"
                     : step.type == RestoreStep::Type::update ? "restored"
                                                              : "deleted";
  const api::corev1::PersistentVolumeClaim claim(step.document);
  const bool with_data = step.type == RestoreStep::Type::create &&
                         step.resource->is("", "persistentvolumeclaims") &&
                         (!claim.spec().volume_name().empty() ||
                          claim.annotations().contains(wellknown::local_path::kRestoreFrom));
  report->text += display_name(*step.resource, step.name) + " " + verb +
                  (with_data ? " with its data" : "") + (dry_run ? " (dry run)\n" : "\n");
  ++report->changes;
  if (step.type != RestoreStep::Type::update) return;
  const bool secret = step.resource->is("", "secrets");
  const Value before = without_status_and_versions(step.before);
  const Value after = without_status_and_versions(step.document);
  const auto found = differences(before, after);
  report->text += diff_text(found, secret);
}

void report_omissions(const std::string& unread, const Omissions& omitted, std::int64_t revision,
                      UndoReport* report) {
  std::string& out = report->text;
  out += unread;
  std::string derived;
  for (const auto& [d, omission] : omitted.objects) {
    const std::string name = display_name(*d->resource, api::object_meta(d->object).name());
    switch (omission) {
      case Omission::derived:
        derived += (derived.empty() ? "" : ", ") + name;
        break;
      case Omission::controlled:
        out += fmt::format(
            "{} is not rolled back, because a controller manages it; undo it by name with "
            "--to-revision {}\n",
            name, revision);
        break;
      case Omission::finished_job:
        out += name + " is not recreated: it had finished, and would run again\n";
        break;
      case Omission::terminating:
        out += name + " is not restored: it is being deleted; retry once the deletion completes\n";
        break;
    }
  }
  if (!derived.empty()) out += "left to their controllers: " + derived + "\n";
}

void report_warning(const std::string& lines, UndoReport* report) {
  if (!lines.empty()) report->text += "warning: " + lines;
}

void print_report(const UndoReport& report, const UndoOptions& options) {
  for (const std::string& rejection : report.rejections) {
    print_err("error: {}\n", rejection);
  }
  print_out("{}", report.text);
  if (report.changes == 0 && report.rejections.empty() && options.to_revision > 0) {
    print_out("--to-revision keeps the change with that revision; --before-revision reverts it\n");
  }
}

}  // namespace skiff::history
